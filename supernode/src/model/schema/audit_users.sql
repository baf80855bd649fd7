-- The audit records by user. Only trimming fills these tables. See `model/audit/eviction.rs`.

-- The records of a class up to `sequence` are indexed, and take `bytes`.
CREATE TABLE audit_classes (
    class    INTEGER PRIMARY KEY,
    sequence INTEGER NOT NULL,
    bytes    INTEGER NOT NULL
) STRICT;

CREATE TABLE audit_users (
    class     INTEGER NOT NULL,
    user_name TEXT NOT NULL,
    bytes     INTEGER NOT NULL,
    PRIMARY KEY (class, user_name)
) STRICT, WITHOUT ROWID;
CREATE INDEX audit_users_by_bytes ON audit_users (class, bytes, user_name);

CREATE TABLE audit_index (
    class     INTEGER NOT NULL,
    user_name TEXT NOT NULL,
    sequence  INTEGER NOT NULL,
    bytes     INTEGER NOT NULL,
    PRIMARY KEY (class, user_name, sequence)
) STRICT, WITHOUT ROWID;
