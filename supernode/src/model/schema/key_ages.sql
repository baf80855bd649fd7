-- The cluster time at which an access key with an expiry was created. See `model/access/expiry.rs`.
CREATE TABLE key_ages (
    key_id         INTEGER PRIMARY KEY,
    created_millis INTEGER NOT NULL
) STRICT;

CREATE TRIGGER dated_key_removed AFTER DELETE ON access_keys BEGIN
    DELETE FROM key_ages WHERE key_id = old.key_id;
END;
