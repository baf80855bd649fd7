-- Links between clusters.
INSERT INTO counters (name, value) VALUES ('links', 1);

-- Links are undirected. low < high.
CREATE TABLE cluster_links (
    low  INTEGER NOT NULL,
    high INTEGER NOT NULL,
    PRIMARY KEY (low, high)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER linked_cluster_retired AFTER UPDATE OF retired ON clusters BEGIN
    DELETE FROM cluster_links WHERE low = old.cluster OR high = old.cluster;
END;
