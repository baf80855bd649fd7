-- Copies of files across clusters.
INSERT INTO counters (name, value) VALUES ('replication', 1);

-- A bucket without a row keeps its files in one cluster.
CREATE TABLE bucket_policies (
    bucket_id INTEGER PRIMARY KEY,
    clusters INTEGER NOT NULL,
    sync INTEGER NOT NULL
) STRICT;
CREATE INDEX bucket_policies_by_clusters ON bucket_policies (clusters);
CREATE TRIGGER bucket_policy_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_policies WHERE bucket_id = old.bucket_id;
END;

-- The leader's last committed view of a cluster. A cluster without a row counts as available.
CREATE TABLE cluster_conditions (
    cluster INTEGER PRIMARY KEY,
    reports INTEGER NOT NULL,
    weight INTEGER NOT NULL,
    draining INTEGER NOT NULL
) STRICT;

-- If a version has rows here, they are all its locations, and versions.cluster names one of them.
-- stored_as: the version's id in that cluster.
CREATE TABLE locations (
    version_id INTEGER NOT NULL,
    cluster INTEGER NOT NULL,
    stored_as INTEGER NOT NULL,
    damaged INTEGER NOT NULL,
    PRIMARY KEY (version_id, cluster)
) STRICT, WITHOUT ROWID;
CREATE INDEX locations_by_stored_as ON locations (stored_as);

-- Sealed uploads whose publication waits for copies. They have rows in locations and backlog, but none in versions.
CREATE TABLE held_uploads (
    version_id INTEGER PRIMARY KEY,
    bucket_id INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL,
    digest BLOB NOT NULL
) STRICT;

-- Versions whose locations differ from their policy. replication/backlog.rs describes the columns. Each pair of clusters
-- has its own queue, so that an unavailable cluster delays no other copies.
CREATE TABLE backlog (
    version_id INTEGER PRIMARY KEY,
    need INTEGER NOT NULL,
    source INTEGER NOT NULL,
    target INTEGER NOT NULL,
    draining INTEGER NOT NULL,
    held INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL,
    since_millis INTEGER NOT NULL,
    due_millis INTEGER NOT NULL,
    failures INTEGER NOT NULL,
    upload_id INTEGER
) STRICT;
CREATE INDEX backlog_waiting ON backlog (target, source, held, due_millis) WHERE upload_id IS NULL;
CREATE INDEX backlog_running ON backlog (target, upload_id) WHERE upload_id IS NOT NULL;
CREATE INDEX backlog_by_age ON backlog (need, since_millis);

-- Rows of backlog are only inserted and deleted, never updated.
CREATE TABLE backlog_totals (
    need INTEGER NOT NULL,
    source INTEGER NOT NULL,
    target INTEGER NOT NULL,
    files INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    draining INTEGER NOT NULL,
    PRIMARY KEY (need, source, target)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER backlog_added AFTER INSERT ON backlog BEGIN
    INSERT INTO backlog_totals VALUES (new.need, new.source, new.target, 1, new.size_bytes, new.draining)
    ON CONFLICT DO UPDATE SET files = files + 1, bytes = bytes + new.size_bytes, draining = draining + new.draining;
END;
CREATE TRIGGER backlog_removed AFTER DELETE ON backlog BEGIN
    UPDATE backlog_totals SET files = files - 1, bytes = bytes - old.size_bytes, draining = draining - old.draining
    WHERE need = old.need AND source = old.source AND target = old.target;
END;
