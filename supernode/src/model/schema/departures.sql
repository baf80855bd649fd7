-- Moves of files between clusters.

-- Missing copies and moves have separate queues.
DROP INDEX backlog_waiting;
CREATE INDEX backlog_waiting ON backlog (target, source, need, held, due_millis) WHERE upload_id IS NULL;

-- Extends cluster_conditions. model/clusters/observation.rs describes the columns.
CREATE TABLE cluster_observations (
    cluster INTEGER PRIMARY KEY,
    silent_since_millis INTEGER,
    nearly_full INTEGER NOT NULL,
    nodes INTEGER NOT NULL,
    hosts INTEGER NOT NULL,
    zones INTEGER NOT NULL
) STRICT;

-- All files of the bucket are spread over the failure domains of the clusters up to last_cluster.
CREATE TABLE bucket_spreads (
    bucket_id INTEGER PRIMARY KEY,
    last_cluster INTEGER NOT NULL
) STRICT;
CREATE TRIGGER bucket_spread_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_spreads WHERE bucket_id = old.bucket_id;
END;

-- Extends backlog. model/clusters/departure.rs describes the columns.
CREATE TABLE departures (
    version_id INTEGER PRIMARY KEY,
    size_bytes INTEGER NOT NULL,
    misplaced INTEGER NOT NULL,
    weaker INTEGER NOT NULL,
    source INTEGER NOT NULL,
    target INTEGER NOT NULL
) STRICT;

-- Rows of departures are only inserted and deleted, never updated.
CREATE TABLE departure_totals (
    misplaced INTEGER NOT NULL,
    weaker INTEGER NOT NULL,
    source INTEGER NOT NULL,
    target INTEGER NOT NULL,
    files INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    PRIMARY KEY (misplaced, weaker, source, target)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER departure_added AFTER INSERT ON departures BEGIN
    INSERT INTO departure_totals VALUES (new.misplaced, new.weaker, new.source, new.target, 1, new.size_bytes)
    ON CONFLICT DO UPDATE SET files = files + 1, bytes = bytes + new.size_bytes;
END;
CREATE TRIGGER departure_removed AFTER DELETE ON departures BEGIN
    UPDATE departure_totals SET files = files - 1, bytes = bytes - old.size_bytes
    WHERE misplaced = old.misplaced AND weaker = old.weaker AND source = old.source AND target = old.target;
END;
