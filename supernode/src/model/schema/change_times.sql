-- last_commit: the `Commit` of the change at `changed_nanos`. See `model/names/change_time.rs`.
ALTER TABLE directory_inodes ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';
ALTER TABLE file_names ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';

-- The latest date, in seconds, of a file that has left its path. See `model/names/arrival.rs`.
ALTER TABLE buckets ADD COLUMN vacated_seconds INTEGER NOT NULL DEFAULT 0;
