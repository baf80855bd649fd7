-- A bucket without a row is unrestricted. allowed_extensions: separated by commas; empty allows every name.
CREATE TABLE bucket_restrictions (
    bucket_id          INTEGER PRIMARY KEY,
    max_file_bytes     INTEGER,
    allowed_extensions TEXT NOT NULL
) STRICT;
CREATE TRIGGER restricted_bucket_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_restrictions WHERE bucket_id = old.bucket_id;
END;
