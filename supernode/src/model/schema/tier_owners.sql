-- The timeline of each group at the last takeover of a tier; 0 without a row. cluster: 0 for the supernodes.
CREATE TABLE tier_owners (
    tier_id INTEGER NOT NULL,
    cluster INTEGER NOT NULL,
    timeline INTEGER NOT NULL,
    PRIMARY KEY (tier_id, cluster)
) STRICT, WITHOUT ROWID;

-- After a rebuild that was confirmed below this level, the groups already write to their tiers.
INSERT INTO tier_owners
SELECT tier_id, cluster, timeline
FROM tiers, (SELECT cluster, timeline FROM cluster_timelines UNION ALL SELECT 0, value FROM counters WHERE name = 'timeline')
WHERE NOT EXISTS (SELECT 1 FROM counters WHERE name = 'locations_in_doubt' AND value > 0);
