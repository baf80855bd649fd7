-- The versions that needed a blob when it became unreadable. inode: the version's inode number, or 0 if it is unknown.
-- last_trash_id, last_snapshot_id: the newest trash item and snapshot at that time.
CREATE TABLE unreadable_versions (
    blob_id          INTEGER NOT NULL,
    version_id       INTEGER NOT NULL,
    bucket_id        INTEGER NOT NULL,
    inode            INTEGER NOT NULL,
    last_trash_id    INTEGER NOT NULL,
    last_snapshot_id INTEGER NOT NULL,
    PRIMARY KEY (blob_id, version_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX unreadable_by_inode ON unreadable_versions (bucket_id, inode);
CREATE TRIGGER unreadable_blob_removed AFTER DELETE ON losses BEGIN
    DELETE FROM unreadable_versions WHERE blob_id = old.version_id;
END;
INSERT INTO unreadable_versions
    SELECT blob_id, version_id, bucket_id, 0,
        (SELECT coalesce(max(trash_id), 0) FROM trash), (SELECT coalesce(max(snapshot_id), 0) FROM snapshots)
    FROM (SELECT version_id AS blob_id, version_id FROM losses
          UNION SELECT e.blob_id, e.version_id FROM losses l JOIN extents e ON e.blob_id = l.version_id)
    JOIN versions USING (version_id) ORDER BY blob_id, version_id;

-- Those of them that are published, and not in the history.
CREATE VIEW unreadable_files AS
    SELECT u.* FROM unreadable_versions u CROSS JOIN versions v USING (version_id)
    WHERE v.state = 2 AND NOT EXISTS (SELECT 1 FROM history h WHERE h.version_id = u.version_id);

-- Trash items whose deadline was postponed, and by how much each time.
CREATE TABLE postponed_trash (
    trash_id      INTEGER PRIMARY KEY,
    period_millis INTEGER NOT NULL
) STRICT;
CREATE TRIGGER postponed_item_removed AFTER DELETE ON trash BEGIN
    DELETE FROM postponed_trash WHERE trash_id = old.trash_id;
END;
