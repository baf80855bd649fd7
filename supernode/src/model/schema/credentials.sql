-- A share link without a row has no password. password_hash: a PHC string.
CREATE TABLE share_passwords (
    key_id        INTEGER PRIMARY KEY,
    password_hash TEXT NOT NULL
) STRICT;

-- The latest login of each access key. A key without a row has not logged in since this table exists.
CREATE TABLE key_uses (
    key_id           INTEGER PRIMARY KEY,
    last_wall_millis INTEGER NOT NULL
) STRICT;

CREATE TRIGGER credential_removed AFTER DELETE ON access_keys BEGIN
    DELETE FROM share_passwords WHERE key_id = old.key_id;
    DELETE FROM key_uses WHERE key_id = old.key_id;
END;
