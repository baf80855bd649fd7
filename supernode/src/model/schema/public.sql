-- Grants to everyone are rows of `grants`, with the reserved grantees of `access/public.rs`.

-- An access key without a row has no name, and uses its generated id and secret.
CREATE TABLE key_details (
    key_id        INTEGER PRIMARY KEY,
    name          TEXT NOT NULL,
    chosen_id     TEXT COLLATE NOCASE UNIQUE,
    chosen_secret TEXT NOT NULL
) STRICT;
CREATE TRIGGER detailed_key_removed AFTER DELETE ON access_keys BEGIN
    DELETE FROM key_details WHERE key_id = old.key_id;
END;
