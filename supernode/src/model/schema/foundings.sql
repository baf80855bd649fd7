-- The clusters that an invitation has named, until they register. founder: the name of the only machine that may found
-- the cluster, or empty while no machine with nodes has joined.
CREATE TABLE foundings (
    name    TEXT PRIMARY KEY,
    site    TEXT NOT NULL,
    founder TEXT NOT NULL
) STRICT, WITHOUT ROWID;
