-- S3 keys, version history, shared content and multipart uploads.
INSERT INTO counters (name, value) VALUES ('objects', 1);

-- A bucket without a row has the default settings. settings: a `BucketSettings`. rules: a `BucketRules`.
CREATE TABLE bucket_settings (
    bucket_id INTEGER PRIMARY KEY,
    revision  INTEGER NOT NULL,
    settings  BLOB NOT NULL,
    rules     BLOB NOT NULL
) STRICT;
CREATE TRIGGER bucket_settings_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_settings WHERE bucket_id = old.bucket_id;
END;

-- Files whose key within their directory (rest) differs from their name.
CREATE TABLE aliases (
    directory_id INTEGER NOT NULL,
    rest         TEXT NOT NULL,
    name         TEXT NOT NULL,
    PRIMARY KEY (directory_id, rest)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX aliases_by_name ON aliases (directory_id, name);
CREATE TRIGGER aliased_file_removed AFTER DELETE ON files BEGIN
    DELETE FROM aliases WHERE directory_id = old.directory_id AND name = old.name;
END;
-- No two files have the same key: a file that takes the real name leaves the other with its alias as its key.
CREATE TRIGGER alias_superseded AFTER INSERT ON files BEGIN
    DELETE FROM aliases WHERE directory_id = new.directory_id AND rest = new.name;
END;

-- Earlier versions and delete markers. A marker has no row in versions. The times say when the row was added.
CREATE TABLE history (
    bucket_id   INTEGER NOT NULL,
    key         TEXT NOT NULL,
    sequence    INTEGER NOT NULL,
    version_id  INTEGER NOT NULL,
    marker      INTEGER NOT NULL,
    versioned   INTEGER NOT NULL,
    user_id     INTEGER NOT NULL,
    wall_millis INTEGER NOT NULL,
    since_millis INTEGER NOT NULL,
    PRIMARY KEY (bucket_id, key, sequence)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX history_by_version ON history (version_id);
CREATE INDEX history_null_versions ON history (bucket_id, key, sequence) WHERE versioned = 0;

-- The content of a version that has none of its own, or the parts of an unfinished multipart upload (version_id is then
-- its multipart_id, and start_bytes is 0). blob_id: a version of the same bucket that has its own content.
CREATE TABLE extents (
    version_id  INTEGER NOT NULL,
    number      INTEGER NOT NULL,
    blob_id     INTEGER NOT NULL,
    start_bytes INTEGER NOT NULL,
    PRIMARY KEY (version_id, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX extents_by_blob ON extents (blob_id);
CREATE INDEX extents_by_start ON extents (version_id, start_bytes, number);

-- Versions that are kept only because extents refer to them. Their bytes do not count against quotas.
CREATE TABLE retained_versions (
    version_id INTEGER PRIMARY KEY
) STRICT;

CREATE TABLE multiparts (
    multipart_id        INTEGER PRIMARY KEY,
    bucket_id           INTEGER NOT NULL,
    key                 TEXT NOT NULL,
    user_id             INTEGER NOT NULL,
    metadata            BLOB NOT NULL,
    created_wall_millis INTEGER NOT NULL,
    touched_millis      INTEGER NOT NULL
) STRICT;
CREATE INDEX multiparts_by_key ON multiparts (bucket_id, key);
CREATE INDEX multiparts_by_age ON multiparts (touched_millis);
