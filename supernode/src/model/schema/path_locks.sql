-- The index of WebDAV locks by path. Each lock is a row of `mounts`, whose description these columns repeat.
CREATE TABLE path_locks (
    mount_id  INTEGER PRIMARY KEY,
    path      TEXT NOT NULL,
    is_deep   INTEGER NOT NULL,
    is_shared INTEGER NOT NULL
) STRICT;
CREATE INDEX path_locks_by_path ON path_locks (path);
CREATE TRIGGER path_lock_removed AFTER DELETE ON mounts BEGIN
    DELETE FROM path_locks WHERE mount_id = old.mount_id;
END;
