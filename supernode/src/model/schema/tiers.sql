-- S3 tiers.
INSERT INTO counters (name, value) VALUES ('tiers', 1);

-- location: a `dbfs.tier.v1.Location`, with credentials. secret: the clusters' keys are derived from it.
CREATE TABLE tiers (
    tier_id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    location BLOB NOT NULL,
    secret BLOB NOT NULL,
    removing INTEGER NOT NULL,
    verify_order INTEGER NOT NULL
) STRICT;

CREATE TABLE bucket_tiers (
    bucket_id INTEGER PRIMARY KEY,
    tier_id INTEGER NOT NULL,
    moves INTEGER NOT NULL,
    after_millis INTEGER NOT NULL
) STRICT;
CREATE INDEX bucket_tiers_by_tier ON bucket_tiers (tier_id);
CREATE TRIGGER bucket_tier_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM bucket_tiers WHERE bucket_id = old.bucket_id;
END;
