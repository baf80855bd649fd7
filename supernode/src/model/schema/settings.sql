-- The settings of `dbfs config`, which all machines of `dbfs server` apply.
CREATE TABLE settings (
    key   TEXT PRIMARY KEY,
    value TEXT NOT NULL
) STRICT, WITHOUT ROWID;
