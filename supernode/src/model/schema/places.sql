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
END;
