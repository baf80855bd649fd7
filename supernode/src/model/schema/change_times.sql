-- last_commit: the `Commit` of the change at `changed_nanos`. See `model/names/change_time.rs`.
ALTER TABLE directory_inodes ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';
ALTER TABLE file_names ADD COLUMN last_commit BLOB NOT NULL DEFAULT x'';
