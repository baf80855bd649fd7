-- Created with the first upload of a CA, so that an installation with an offline CA has none of these tables.
CREATE TABLE authority (
    only     INTEGER PRIMARY KEY,
    ca_pem   TEXT NOT NULL,
    keys_pem TEXT NOT NULL
) STRICT;

-- An invitation expires at the earlier of its two times: cluster time stands still while the installation is stopped,
-- and a wall clock can be set back. used_by: the id of the machine that has joined with it.
CREATE TABLE invitations (
    secret_digest       BLOB PRIMARY KEY,
    terms               BLOB NOT NULL,
    expires_millis      INTEGER NOT NULL,
    expires_wall_millis INTEGER NOT NULL,
    used_by             TEXT
) STRICT, WITHOUT ROWID;
CREATE INDEX invitations_by_expiry ON invitations (expires_millis, secret_digest);

CREATE TABLE machines (
    machine_id    TEXT PRIMARY KEY,
    name          TEXT NOT NULL,
    secret_digest BLOB NOT NULL,
    record        BLOB NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX machines_by_name ON machines (name COLLATE NOCASE);

-- Public keys that get no certificate.
CREATE TABLE revoked_server_keys (
    digest BLOB PRIMARY KEY
) STRICT, WITHOUT ROWID;
