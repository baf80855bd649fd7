-- last_commit: the `Commit` of the change at `changed_nanos`. See `model/names/change_time.rs`.
ALTER TABLE directory_inodes ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';
ALTER TABLE file_names ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';

-- The latest date, in seconds, of a file that has left its path. See `model/names/arrival.rs`.
ALTER TABLE buckets ADD COLUMN vacated_seconds INTEGER NOT NULL DEFAULT 0;

-- That date of the buckets that were removed recently, until their names are used again.
CREATE TABLE removed_buckets (
    name            TEXT PRIMARY KEY,
    vacated_seconds INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX removed_buckets_by_date ON removed_buckets (vacated_seconds, name);
