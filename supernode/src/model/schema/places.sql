CREATE TRIGGER bucket_place_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_places WHERE bucket_id = old.bucket_id;
END;

-- revision: the value of the counter `place_revision` at which the cluster last left the place of a bucket.
CREATE TABLE cache_resets (
    cluster  INTEGER PRIMARY KEY,
    revision INTEGER NOT NULL
) STRICT;

-- A cluster that changes its site leaves the places that name the old one.
CREATE TRIGGER cluster_left_site AFTER UPDATE OF site ON clusters
WHEN old.site != new.site AND EXISTS (SELECT 1 FROM bucket_places WHERE name = old.site) BEGIN
    UPDATE counters SET value = value + 1 WHERE name = 'place_revision';
    INSERT OR REPLACE INTO cache_resets (cluster, revision)
        SELECT new.cluster, value FROM counters WHERE name = 'place_revision';
    INSERT OR IGNORE INTO unscanned_places SELECT bucket_id FROM bucket_places WHERE name = old.site;
END;

-- The buckets whose place may have lost a cluster, until a scan of all versions has ended.
CREATE TABLE unscanned_places (bucket_id INTEGER PRIMARY KEY) STRICT;

-- The misplaced rows of departures, by bucket.
CREATE TABLE misplaced_versions (
    version_id INTEGER PRIMARY KEY,
    bucket_id  INTEGER NOT NULL
) STRICT;
CREATE INDEX misplaced_versions_by_bucket ON misplaced_versions (bucket_id);
CREATE TRIGGER misplaced_version_added AFTER INSERT ON departures WHEN new.misplaced BEGIN
    INSERT INTO misplaced_versions SELECT version_id, bucket_id FROM versions WHERE version_id = new.version_id;
END;
CREATE TRIGGER misplaced_version_removed AFTER DELETE ON departures WHEN old.misplaced BEGIN
    DELETE FROM misplaced_versions WHERE version_id = old.version_id;
END;
