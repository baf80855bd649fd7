-- Key-value stores.
INSERT INTO counters (name, value) VALUES ('stores', 1);

-- The store's name, owner and grants are those of its bucket. quota_bytes: NULL means no limit.
CREATE TABLE kv_stores (
    store_id    INTEGER PRIMARY KEY,
    bucket_id   INTEGER NOT NULL UNIQUE,
    cluster     INTEGER NOT NULL,
    shards      INTEGER NOT NULL,
    replicas    INTEGER NOT NULL,
    quota_bytes INTEGER
) STRICT;

-- Dropped stores whose cluster has not committed the drop yet.
CREATE TABLE kv_tombstones (
    cluster  INTEGER NOT NULL,
    store_id INTEGER NOT NULL,
    PRIMARY KEY (cluster, store_id)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER cluster_retired AFTER UPDATE OF retired ON clusters BEGIN
    DELETE FROM kv_tombstones WHERE cluster = old.cluster;
END;
