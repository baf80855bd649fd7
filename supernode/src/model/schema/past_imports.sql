-- The versions and delete markers that a bucket has ever imported. See `model/names/past_imports.rs`.
CREATE TABLE past_imports (
    bucket_id INTEGER NOT NULL,
    digest    BLOB NOT NULL,
    PRIMARY KEY (bucket_id, digest)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER bucket_of_past_imports_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM past_imports WHERE bucket_id = old.bucket_id;
END;
