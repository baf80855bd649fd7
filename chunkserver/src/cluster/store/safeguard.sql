-- The disks whose stray chunks an administrator has reviewed since the last rebuild.
CREATE TABLE examined_disks (disk_id BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;
INSERT OR IGNORE INTO examined_disks
    SELECT disk_id FROM disks JOIN nodes USING (node_id) WHERE present AND state = 2
    AND NOT EXISTS (SELECT 1 FROM counters WHERE name = 'recovery_unconfirmed' AND value > 0) ORDER BY disk;
