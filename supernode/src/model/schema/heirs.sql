-- The removed users (`access/heirs.rs`). heir_id: the owner of their files, which is user_id until there is an heir.
CREATE TABLE heirs (
    user_id INTEGER PRIMARY KEY,
    name    TEXT NOT NULL,
    heir_id INTEGER NOT NULL
) STRICT;
CREATE INDEX heirs_by_heir ON heirs (heir_id);
CREATE INDEX heirs_by_name ON heirs (name);
