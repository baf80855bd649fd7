-- Snapshots, the entries that they show in place of the live ones, and the versions that only they hold.

-- name: NULL once the snapshot is deleted; its row stays until its saved entries are gone. slot: distinguishes its inode
-- numbers from those of the bucket's other snapshots. period: empty unless the schedule took it.
CREATE TABLE snapshots (
    snapshot_id              INTEGER PRIMARY KEY,
    bucket_id                INTEGER NOT NULL,
    name                     TEXT,
    slot                     INTEGER NOT NULL,
    period                   TEXT NOT NULL,
    user_id                  INTEGER,
    created_wall_millis      INTEGER NOT NULL,
    locked_until_millis      INTEGER NOT NULL,
    locked_until_wall_millis INTEGER NOT NULL
) STRICT;
CREATE INDEX snapshots_by_bucket ON snapshots (bucket_id, snapshot_id);
CREATE UNIQUE INDEX snapshots_by_name ON snapshots (name, bucket_id);

-- What a name stood for before its first change after a snapshot: a file (version_id, and rest if the name is an alias),
-- a directory (child_id), or nothing. attributes: a `SavedAttributes`. The last two columns say where the version was
-- linked last, if it has moved since.
CREATE TABLE saved_entries (
    directory_id       INTEGER NOT NULL,
    name               TEXT NOT NULL,
    snapshot_id        INTEGER NOT NULL,
    version_id         INTEGER,
    rest               TEXT,
    child_id           INTEGER,
    attributes         BLOB NOT NULL,
    moved_directory_id INTEGER,
    moved_name         TEXT,
    PRIMARY KEY (directory_id, name, snapshot_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX saved_by_snapshot ON saved_entries (snapshot_id, directory_id, name);
CREATE INDEX saved_by_version ON saved_entries (version_id, snapshot_id) WHERE version_id IS NOT NULL;
CREATE INDEX saved_by_child ON saved_entries (child_id, snapshot_id) WHERE child_id IS NOT NULL;
CREATE INDEX saved_aliases ON saved_entries (directory_id, rest) WHERE rest IS NOT NULL;
CREATE INDEX saved_directories ON saved_entries (directory_id, name) WHERE child_id IS NOT NULL;
CREATE INDEX saved_directory_paths ON saved_entries (directory_id, name || '/') WHERE child_id IS NOT NULL;

-- Versions that would have been released. The snapshots that show one have ids above after_id, up to last_id.
CREATE TABLE held_versions (
    version_id INTEGER PRIMARY KEY,
    bucket_id  INTEGER NOT NULL,
    after_id   INTEGER NOT NULL,
    last_id    INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL
) STRICT;
CREATE TABLE held_totals (
    bucket_id INTEGER NOT NULL,
    after_id  INTEGER NOT NULL,
    last_id   INTEGER NOT NULL,
    bytes     INTEGER NOT NULL,
    PRIMARY KEY (bucket_id, after_id, last_id)
) STRICT, WITHOUT ROWID;
ALTER TABLE bucket_usage ADD COLUMN snapshot_bytes INTEGER NOT NULL DEFAULT 0;

CREATE TRIGGER count_held_version AFTER INSERT ON held_versions WHEN new.size_bytes > 0 BEGIN
    INSERT INTO held_totals VALUES (new.bucket_id, new.after_id, new.last_id, new.size_bytes)
    ON CONFLICT DO UPDATE SET bytes = bytes + excluded.bytes;
    UPDATE bucket_usage SET snapshot_bytes = snapshot_bytes + new.size_bytes WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_freed_version AFTER DELETE ON held_versions BEGIN
    UPDATE held_totals SET bytes = bytes - old.size_bytes
    WHERE (bucket_id, after_id, last_id) = (old.bucket_id, old.after_id, old.last_id);
    DELETE FROM held_totals
    WHERE (bucket_id, after_id, last_id) = (old.bucket_id, old.after_id, old.last_id) AND bytes = 0;
    UPDATE bucket_usage SET snapshot_bytes = snapshot_bytes - old.size_bytes WHERE bucket_id = old.bucket_id;
END;

-- The latest restore of each bucket. source_id, undo_id: the restored snapshot, and the one that was taken first. path:
-- the key of the restored entry. position: where the next step begins; NULL when finished. progress: a `Restore`.
CREATE TABLE snapshot_restores (
    bucket_id INTEGER PRIMARY KEY,
    source_id INTEGER NOT NULL,
    undo_id   INTEGER NOT NULL,
    path      TEXT NOT NULL,
    position  TEXT,
    progress  BLOB NOT NULL
) STRICT;
CREATE INDEX unfinished_restores ON snapshot_restores (bucket_id) WHERE position IS NOT NULL;
CREATE TRIGGER restored_bucket_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM snapshot_restores WHERE bucket_id = old.bucket_id;
END;
