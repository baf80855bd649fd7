-- Items whose files are open on the mount that removed them. See `model/trash/open_items.rs`.
CREATE TABLE open_trash (
    trash_id      INTEGER PRIMARY KEY,
    bucket_id     INTEGER NOT NULL,
    mount_id      INTEGER NOT NULL,
    removed_nanos INTEGER NOT NULL
) STRICT;
CREATE INDEX open_trash_by_bucket ON open_trash (bucket_id);
CREATE INDEX open_trash_by_mount ON open_trash (mount_id, removed_nanos);

CREATE TRIGGER open_item_removed AFTER DELETE ON trash BEGIN
    DELETE FROM open_trash WHERE trash_id = old.trash_id;
END;
CREATE TRIGGER mount_of_open_items_removed AFTER DELETE ON mounts BEGIN
    DELETE FROM open_trash WHERE mount_id = old.mount_id;
END;

-- The path to which an unfinished purge is limited, unless it may take the whole trash of its bucket.
CREATE TABLE purge_scopes (
    bucket_id INTEGER PRIMARY KEY,
    path      TEXT NOT NULL
) STRICT;
CREATE TRIGGER purge_removed AFTER DELETE ON trash_purges BEGIN
    DELETE FROM purge_scopes WHERE bucket_id = old.bucket_id;
END;
