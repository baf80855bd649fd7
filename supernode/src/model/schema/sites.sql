-- The clusters whose site was given at this feature level or later. The site itself is in the table `clusters`.
-- by_command: an administrator has set it, so the cluster's own reports do not change it.
CREATE TABLE assigned_sites (
    cluster    INTEGER PRIMARY KEY,
    by_command INTEGER NOT NULL
) STRICT;

-- The clusters and sites that may hold a bucket's chunks. A bucket without rows may use every cluster.
CREATE TABLE bucket_places (
    bucket_id INTEGER NOT NULL,
    name      TEXT NOT NULL,
    PRIMARY KEY (bucket_id, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX bucket_places_by_name ON bucket_places (name, bucket_id);
