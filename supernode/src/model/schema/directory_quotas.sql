-- The limits of directories. NULL means no limit, and a row has at least one. The row of a bucket's own directory has
-- only limit_files, because `bucket_details` has the limit on its bytes.
CREATE TABLE directory_quotas (
    directory_id INTEGER PRIMARY KEY,
    bucket_id    INTEGER NOT NULL,
    limit_bytes  INTEGER,
    limit_files  INTEGER
) STRICT;
CREATE INDEX directory_quotas_by_bucket ON directory_quotas (bucket_id);

CREATE TRIGGER directory_quota_removed AFTER DELETE ON directories BEGIN
    DELETE FROM directory_quotas WHERE directory_id = old.directory_id;
END;
