-- The directories and hard links that have left their paths. `model/names/former.rs` describes the columns.
CREATE TABLE former_entries (
    bucket_id    INTEGER NOT NULL,
    key          TEXT NOT NULL,
    owner        INTEGER NOT NULL,
    trash_id     INTEGER NOT NULL,
    sequence     INTEGER NOT NULL,
    left_millis  INTEGER NOT NULL,
    check_millis INTEGER NOT NULL,
    horizon      INTEGER,
    directory_id INTEGER,
    is_moved     INTEGER NOT NULL,
    digest       BLOB,
    metadata     BLOB NOT NULL,
    PRIMARY KEY (bucket_id, key, trash_id, sequence)
) STRICT, WITHOUT ROWID;
CREATE INDEX former_by_check ON former_entries (check_millis);
CREATE INDEX former_by_directory ON former_entries (directory_id, trash_id, sequence, key)
    WHERE directory_id IS NOT NULL;
CREATE INDEX former_by_owner ON former_entries (owner, trash_id, sequence, bucket_id, key);

CREATE TABLE former_totals (
    owner  INTEGER PRIMARY KEY,
    weight INTEGER NOT NULL
) STRICT;
CREATE TRIGGER former_entry_added AFTER INSERT ON former_entries BEGIN
    INSERT INTO former_totals VALUES (new.owner, 1 + (length(CAST(new.key AS BLOB)) + length(new.metadata)) / 1024)
        ON CONFLICT (owner) DO UPDATE SET weight = weight + excluded.weight;
END;
CREATE TRIGGER former_entry_removed AFTER DELETE ON former_entries BEGIN
    UPDATE former_totals SET weight = weight - 1 - (length(CAST(old.key AS BLOB)) + length(old.metadata)) / 1024
        WHERE owner = old.owner;
    DELETE FROM former_totals WHERE owner = old.owner AND weight = 0;
END;

-- The latest point of which a bucket has lost a row of former_entries to the limit.
CREATE TABLE former_evictions (
    bucket_id INTEGER PRIMARY KEY,
    trash_id  INTEGER NOT NULL,
    sequence  INTEGER NOT NULL
) STRICT;
CREATE TRIGGER bucket_of_former_evictions_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM former_evictions WHERE bucket_id = old.bucket_id;
END;

INSERT INTO former_entries
    SELECT t.bucket_id, substr(path, length(b.name) + 3), b.owner, trash_id,
        coalesce((SELECT value FROM counters WHERE name = 'history'), 0), trashed_millis, trashed_millis, NULL,
        target, 0, NULL, d.metadata
    FROM trash t JOIN buckets b USING (bucket_id) JOIN directories d ON d.directory_id = target
    WHERE kind = 2 AND path != '' ORDER BY trash_id;

-- The latest series of deletions in a directory, for each deleter. See `model/trash/series.rs`.
CREATE TABLE deletion_series (
    directory_id  INTEGER NOT NULL,
    user_id       INTEGER NOT NULL,
    channel       INTEGER NOT NULL,
    trash_id      INTEGER NOT NULL,
    sequence      INTEGER NOT NULL,
    began_millis  INTEGER NOT NULL,
    last_millis   INTEGER NOT NULL,
    is_incomplete INTEGER NOT NULL,
    PRIMARY KEY (directory_id, user_id, channel)
) STRICT, WITHOUT ROWID;

-- The deletions that belong to a directory in the trash.
CREATE TABLE trashed_series (
    trash_id       INTEGER PRIMARY KEY,
    path           TEXT NOT NULL,
    after_trash_id INTEGER NOT NULL,
    after_sequence INTEGER NOT NULL,
    last_sequence  INTEGER NOT NULL,
    began_millis   INTEGER NOT NULL,
    is_incomplete  INTEGER NOT NULL
) STRICT;
CREATE INDEX trashed_series_by_path ON trashed_series (path, trash_id);

-- For a version in the trash, its place in its key's history. See `model/trash/series.rs`.
CREATE TABLE trashed_sequences (
    trash_id INTEGER PRIMARY KEY,
    sequence INTEGER NOT NULL
) STRICT;
CREATE TRIGGER trashed_sequence_removed AFTER DELETE ON trash WHEN old.kind = 1 BEGIN
    DELETE FROM trashed_sequences WHERE trash_id = old.trash_id;
END;

-- Unfinished restores of such directories. See `model/write/restore_content.rs`.
CREATE TABLE directory_restores (
    trash_id      INTEGER NOT NULL,
    directory_id  INTEGER NOT NULL,
    target        TEXT NOT NULL,
    defers_grants INTEGER NOT NULL,
    before_id     INTEGER NOT NULL,
    history_key   TEXT,
    former_key    TEXT NOT NULL,
    PRIMARY KEY (trash_id, directory_id)
) STRICT, WITHOUT ROWID;

CREATE TRIGGER trashed_series_removed AFTER DELETE ON trash WHEN old.kind = 2 BEGIN
    DELETE FROM trashed_series WHERE trash_id = old.trash_id;
    DELETE FROM directory_restores WHERE trash_id = old.trash_id;
END;
CREATE TRIGGER directory_of_series_removed AFTER DELETE ON directories BEGIN
    DELETE FROM deletion_series WHERE directory_id = old.directory_id;
END;

-- The names of files that have had hard links. See `model/names/linked.rs`.
UPDATE file_names SET file_id = file_id | 4611686018427387904 WHERE (number, bucket_id, file_id) IN
    (SELECT number, bucket_id, file_id FROM file_names GROUP BY 1, 2, 3 HAVING count(*) > 1);
CREATE INDEX linked_names ON file_names (file_id, bucket_id, number, directory_id, name)
    WHERE file_id >= 4611686018427387904;
