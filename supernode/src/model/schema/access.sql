-- Groups, grants and access keys, with the bucket totals and the audit log that shared access needs.
INSERT INTO counters (name, value) VALUES ('sharing', 1);

-- One row per bucket. used_bytes and entries are the bucket's share of its owner's totals. The triggers below maintain
-- the totals, so that commands need not know the feature level.
CREATE TABLE bucket_details (
    bucket_id   INTEGER PRIMARY KEY,
    quota_bytes INTEGER,
    audit_reads INTEGER NOT NULL DEFAULT 0,
    used_bytes  INTEGER NOT NULL DEFAULT 0,
    entries     INTEGER NOT NULL DEFAULT 0,
    grants      INTEGER NOT NULL DEFAULT 0
) STRICT;
-- Below this level, each user has exactly one bucket.
INSERT INTO bucket_details (bucket_id, used_bytes, entries)
    SELECT bucket_id, used_bytes, entries FROM buckets JOIN users ON user_id = owner ORDER BY bucket_id;

-- Groups take their ids from the counter of users, so one number identifies any grantee.
CREATE TABLE user_groups (
    group_id INTEGER PRIMARY KEY,
    name     TEXT NOT NULL UNIQUE
) STRICT;
CREATE TABLE group_members (
    user_id  INTEGER NOT NULL,
    group_id INTEGER NOT NULL,
    PRIMARY KEY (user_id, group_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX group_members_by_group ON group_members (group_id, user_id);

-- prefix: the path with a trailing slash, so that the grants of a subtree are one range.
CREATE TABLE grants (
    prefix    TEXT NOT NULL,
    grantee   INTEGER NOT NULL,
    bucket_id INTEGER NOT NULL,
    rights    INTEGER NOT NULL,
    PRIMARY KEY (prefix, grantee)
) STRICT, WITHOUT ROWID;
CREATE INDEX grants_by_grantee ON grants (grantee, prefix);

-- expires_millis: NULL means never. A revoked key has no row.
CREATE TABLE access_keys (
    key_id              INTEGER PRIMARY KEY,
    user_id             INTEGER NOT NULL,
    secret              BLOB NOT NULL,
    path                TEXT NOT NULL,
    rights              INTEGER NOT NULL,
    created_wall_millis INTEGER NOT NULL,
    expires_millis      INTEGER
) STRICT;
CREATE INDEX access_keys_by_user ON access_keys (user_id, created_wall_millis);

-- position: the record's class and sequence number (`audit/audit_log.rs`).
CREATE TABLE audit (
    position INTEGER PRIMARY KEY,
    record   BLOB NOT NULL
) STRICT;

-- The request that opened an upload, kept while the upload is open.
CREATE TABLE upload_sources (
    upload_id INTEGER PRIMARY KEY,
    source    BLOB NOT NULL
) STRICT;

CREATE TRIGGER upload_ended AFTER UPDATE OF state ON uploads BEGIN
    DELETE FROM upload_sources WHERE upload_id = old.upload_id;
END;
CREATE TRIGGER bucket_added AFTER INSERT ON buckets BEGIN
    INSERT INTO bucket_details (bucket_id) VALUES (new.bucket_id);
END;
CREATE TRIGGER bucket_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_details WHERE bucket_id = old.bucket_id;
END;
CREATE TRIGGER count_added_version AFTER INSERT ON versions BEGIN
    UPDATE bucket_details
    SET used_bytes = used_bytes + new.size_bytes, entries = entries + 1 + length(new.metadata) / 1024
    WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_version AFTER DELETE ON versions BEGIN
    UPDATE bucket_details
    SET used_bytes = used_bytes - old.size_bytes, entries = entries - 1 - length(old.metadata) / 1024
    WHERE bucket_id = old.bucket_id;
END;
-- A bucket's own directory counts only with its metadata.
CREATE TRIGGER count_added_directory AFTER INSERT ON directories WHEN new.parent_id != 0 BEGIN
    UPDATE bucket_details SET entries = entries + 1 WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_directory_metadata AFTER UPDATE OF metadata ON directories BEGIN
    UPDATE bucket_details SET entries = entries + length(new.metadata) / 1024 - length(old.metadata) / 1024
    WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_directory AFTER DELETE ON directories BEGIN
    UPDATE bucket_details SET entries = entries - 1 - length(old.metadata) / 1024 WHERE bucket_id = old.bucket_id;
END;
CREATE TRIGGER count_added_grant AFTER INSERT ON grants BEGIN
    UPDATE bucket_details SET grants = grants + 1 WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_grant AFTER DELETE ON grants BEGIN
    UPDATE bucket_details SET grants = grants - 1 WHERE bucket_id = old.bucket_id;
END;
