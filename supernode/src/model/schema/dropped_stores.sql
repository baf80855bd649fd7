-- Dropped stores in their undo window. Each keeps its row in kv_stores, whose bucket no longer exists.
-- window_start_millis: NULL from the rebuild of a group until the recovery is confirmed.
CREATE TABLE kv_dropped (
    store_id            INTEGER PRIMARY KEY,
    name                TEXT NOT NULL,
    owner               INTEGER NOT NULL,
    dropped_millis      INTEGER NOT NULL,
    window_start_millis INTEGER
) STRICT;

CREATE TABLE kv_dropped_grants (
    store_id INTEGER NOT NULL,
    grantee  INTEGER NOT NULL,
    rights   INTEGER NOT NULL,
    PRIMARY KEY (store_id, grantee)
) STRICT, WITHOUT ROWID;
