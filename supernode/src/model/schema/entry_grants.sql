-- Grants that belong to a file or directory (`access/entry_grant.rs`). Users know them as shares with people.

-- prefix: as in `grants`; the last path of a paused grant. content_id: the directory or the version that was shared.
CREATE TABLE entry_grants (
    grant_id   INTEGER PRIMARY KEY,
    prefix     TEXT NOT NULL,
    grantee    INTEGER NOT NULL,
    bucket_id  INTEGER NOT NULL,
    rights     INTEGER NOT NULL,
    is_file    INTEGER NOT NULL,
    is_paused  INTEGER NOT NULL,
    content_id INTEGER NOT NULL
) STRICT;
CREATE INDEX entry_grants_by_prefix ON entry_grants (prefix, grantee);
CREATE INDEX entry_grants_by_grantee ON entry_grants (grantee, prefix);
CREATE INDEX entry_grants_by_bucket ON entry_grants (bucket_id);

-- A time during which the entry was at prefix, as one row for each `Series`: the numbers above after, up to until.
CREATE TABLE entry_periods (
    grant_id INTEGER NOT NULL,
    serial   INTEGER NOT NULL,
    series   INTEGER NOT NULL,
    prefix   TEXT NOT NULL,
    after    INTEGER NOT NULL,
    until    INTEGER NOT NULL,
    PRIMARY KEY (grant_id, serial, series)
) STRICT, WITHOUT ROWID;

-- The file has just left origin, which may be the first step of a save (`write/entry_saves.rs`).
CREATE TABLE entry_saves (
    grant_id        INTEGER PRIMARY KEY,
    origin          TEXT NOT NULL,
    user_id         INTEGER NOT NULL,
    deadline_millis INTEGER NOT NULL,
    is_backup       INTEGER NOT NULL,
    draft           BLOB,
    is_replaced     INTEGER NOT NULL
) STRICT;
CREATE INDEX entry_saves_by_origin ON entry_saves (origin);

CREATE TRIGGER entry_grant_added AFTER INSERT ON entry_grants BEGIN
    UPDATE bucket_details SET grants = grants + 1 WHERE bucket_id = new.bucket_id;
END;
-- The holder's share links may depend on the grant.
CREATE TRIGGER entry_grant_removed AFTER DELETE ON entry_grants BEGIN
    UPDATE bucket_details SET grants = grants - 1 WHERE bucket_id = old.bucket_id;
    DELETE FROM entry_periods WHERE grant_id = old.grant_id;
    DELETE FROM entry_saves WHERE grant_id = old.grant_id;
    UPDATE share_targets SET marked = 1 WHERE prefix >= old.prefix AND prefix < rtrim(old.prefix, '/') || '0';
END;
CREATE TRIGGER entry_grant_changed AFTER UPDATE OF rights ON entry_grants BEGIN
    UPDATE share_targets SET marked = 1 WHERE prefix >= old.prefix AND prefix < rtrim(old.prefix, '/') || '0';
END;
