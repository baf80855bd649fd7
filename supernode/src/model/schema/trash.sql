-- The breakdown of each bucket's usage, and the work on its trash that did not fit in one command.

-- The bytes of earlier versions, and of the parts of unfinished multipart uploads. See `buckets/usage.rs`.
CREATE TABLE bucket_usage (
    bucket_id     INTEGER PRIMARY KEY,
    history_bytes INTEGER NOT NULL DEFAULT 0,
    part_bytes    INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO bucket_usage (bucket_id, history_bytes, part_bytes)
    SELECT b.bucket_id,
        (SELECT coalesce(sum(size_bytes), 0) FROM history h JOIN versions USING (version_id)
         WHERE h.bucket_id = b.bucket_id AND NOT marker),
        (SELECT coalesce(sum(size_bytes), 0) FROM multiparts m JOIN extents e ON e.version_id = multipart_id
         JOIN versions v ON v.version_id = blob_id WHERE m.bucket_id = b.bucket_id)
    FROM buckets b ORDER BY b.bucket_id;

-- Buckets in which a write has exceeded a quota, and enough trash is not yet purged. The other columns describe the write.
CREATE TABLE trash_purges (
    bucket_id   INTEGER PRIMARY KEY,
    user_id     INTEGER NOT NULL,
    wall_millis INTEGER NOT NULL
) STRICT;

-- Buckets whose trash items after after_id do not yet have the bucket's new trash period.
CREATE TABLE trash_reschedules (
    bucket_id   INTEGER PRIMARY KEY,
    keep_millis INTEGER NOT NULL,
    after_id    INTEGER NOT NULL
) STRICT;

CREATE INDEX trash_by_bucket_and_due ON trash (bucket_id, due_millis, trash_id);

CREATE TRIGGER bucket_usage_added AFTER INSERT ON buckets BEGIN
    INSERT INTO bucket_usage (bucket_id) VALUES (new.bucket_id);
END;
CREATE TRIGGER bucket_usage_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_usage WHERE bucket_id = old.bucket_id;
    DELETE FROM trash_purges WHERE bucket_id = old.bucket_id;
    DELETE FROM trash_reschedules WHERE bucket_id = old.bucket_id;
END;
CREATE TRIGGER count_added_history AFTER INSERT ON history WHEN NOT new.marker BEGIN
    UPDATE bucket_usage
    SET history_bytes = history_bytes + coalesce((SELECT size_bytes FROM versions WHERE version_id = new.version_id), 0)
    WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_history AFTER DELETE ON history WHEN NOT old.marker BEGIN
    UPDATE bucket_usage
    SET history_bytes = history_bytes - coalesce((SELECT size_bytes FROM versions WHERE version_id = old.version_id), 0)
    WHERE bucket_id = old.bucket_id;
END;
-- An extent is a part while its multipart upload has a row.
CREATE TRIGGER count_added_multipart_part AFTER INSERT ON extents BEGIN
    UPDATE bucket_usage
    SET part_bytes = part_bytes + coalesce((SELECT size_bytes FROM versions WHERE version_id = new.blob_id), 0)
    WHERE bucket_id = (SELECT bucket_id FROM multiparts WHERE multipart_id = new.version_id);
END;
CREATE TRIGGER count_removed_multipart_part AFTER DELETE ON extents BEGIN
    UPDATE bucket_usage
    SET part_bytes = part_bytes - coalesce((SELECT size_bytes FROM versions WHERE version_id = old.blob_id), 0)
    WHERE bucket_id = (SELECT bucket_id FROM multiparts WHERE multipart_id = old.version_id);
END;
CREATE TRIGGER count_removed_multipart AFTER DELETE ON multiparts BEGIN
    UPDATE bucket_usage
    SET part_bytes = part_bytes - (SELECT coalesce(sum(size_bytes), 0) FROM extents e
        JOIN versions v ON v.version_id = e.blob_id WHERE e.version_id = old.multipart_id)
    WHERE bucket_id = old.bucket_id;
END;
