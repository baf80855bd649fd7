-- Backups and rebuilt groups.

-- record: a BackupRecord of backup.proto.
CREATE TABLE backups (
    number INTEGER PRIMARY KEY,
    record BLOB NOT NULL UNIQUE
) STRICT;

-- Members of a cluster on an earlier timeline are refused. A cluster that was never rebuilt has no row.
CREATE TABLE cluster_timelines (
    cluster INTEGER PRIMARY KEY,
    timeline INTEGER NOT NULL
) STRICT;
