-- Share links.
INSERT INTO counters (name, value) VALUES ('gateway', 1);

-- The link's user, path, rights and expiry are in its row of access_keys. parent_id: the access key that created it.
CREATE TABLE shares (
    key_id        INTEGER PRIMARY KEY,
    secret_digest BLOB NOT NULL,
    parent_id     INTEGER,
    max_downloads INTEGER,
    downloads     INTEGER NOT NULL
) STRICT;
CREATE TRIGGER access_key_removed AFTER DELETE ON access_keys BEGIN
    DELETE FROM shares WHERE key_id = old.key_id;
END;
