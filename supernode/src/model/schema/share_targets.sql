-- Binds share links to their files and directories. The triggers mark the links that a change may affect, so that
-- commands need not know about links. `access/apply/review_shares.rs` then checks the marked links.

-- prefix: the link's path with a trailing slash. directory_id: the deepest existing directory on that path.
-- created_millis: NULL for a link that is older than this table.
CREATE TABLE share_targets (
    key_id         INTEGER PRIMARY KEY,
    prefix         TEXT NOT NULL,
    directory_id   INTEGER NOT NULL,
    created_millis INTEGER,
    marked         INTEGER NOT NULL
) STRICT;
CREATE INDEX share_targets_by_prefix ON share_targets (prefix, key_id);
CREATE INDEX share_targets_marked ON share_targets (key_id) WHERE marked = 1;
CREATE INDEX access_keys_by_path ON access_keys (path, key_id);

-- The components of each link's path, up to and including the first one that is not a directory.
CREATE TABLE share_components (
    directory_id INTEGER NOT NULL,
    name         TEXT NOT NULL,
    key_id       INTEGER NOT NULL,
    PRIMARY KEY (directory_id, name, key_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX share_components_by_key ON share_components (key_id);

CREATE TRIGGER share_removed AFTER DELETE ON shares BEGIN
    DELETE FROM share_targets WHERE key_id = old.key_id;
    DELETE FROM share_components WHERE key_id = old.key_id;
END;

CREATE TRIGGER shared_file_removed AFTER DELETE ON files
WHEN EXISTS (SELECT 1 FROM share_components WHERE directory_id = old.directory_id AND name = old.name) BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = old.directory_id AND name = old.name);
END;
CREATE TRIGGER shared_directory_removed AFTER DELETE ON directories BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = old.parent_id AND name = old.name);
END;
-- The directory of an upload link may appear after the link.
CREATE TRIGGER shared_directory_added AFTER INSERT ON directories BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = new.parent_id AND name = new.name);
END;
CREATE TRIGGER shared_directory_moved AFTER UPDATE OF parent_id, name ON directories BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = old.parent_id AND name = old.name);
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = new.parent_id AND name = new.name);
END;

CREATE TRIGGER sharer_grant_removed AFTER DELETE ON grants BEGIN
    UPDATE share_targets SET marked = 1
    WHERE prefix >= old.prefix AND prefix < rtrim(old.prefix, '/') || '0' AND EXISTS (
        SELECT 1 FROM access_keys k WHERE k.key_id = share_targets.key_id AND (k.user_id = old.grantee
            OR EXISTS (SELECT 1 FROM group_members m WHERE m.user_id = k.user_id AND m.group_id = old.grantee)));
END;
CREATE TRIGGER sharer_left_group AFTER DELETE ON group_members BEGIN
    UPDATE share_targets SET marked = 1 WHERE key_id IN (SELECT key_id FROM access_keys WHERE user_id = old.user_id);
END;
CREATE TRIGGER sharer_changed AFTER UPDATE OF admin, enabled ON users BEGIN
    UPDATE share_targets SET marked = 1 WHERE key_id IN (SELECT key_id FROM access_keys WHERE user_id = old.user_id);
END;
CREATE TRIGGER shared_bucket_transferred AFTER UPDATE OF owner ON buckets BEGIN
    UPDATE share_targets SET marked = 1 WHERE prefix >= '/' || old.name || '/' AND prefix < '/' || old.name || '0';
END;
-- A change of settings deletes the row and inserts it again.
CREATE TRIGGER shared_bucket_configured AFTER INSERT ON bucket_settings BEGIN
    UPDATE share_targets SET marked = 1
    WHERE prefix >= (SELECT '/' || name || '/' FROM buckets WHERE bucket_id = new.bucket_id)
      AND prefix < (SELECT '/' || name || '0' FROM buckets WHERE bucket_id = new.bucket_id);
END;
