-- The names of the files that have been renamed or linked. `model/names/file_name.rs` describes the columns. The number
-- precedes the bucket in the key, because a request names its bucket only through a directory, which may be gone.
CREATE TABLE file_names (
    number        INTEGER NOT NULL,
    bucket_id     INTEGER NOT NULL,
    file_id       INTEGER NOT NULL,
    directory_id  INTEGER NOT NULL,
    name          TEXT NOT NULL,
    own_number    INTEGER NOT NULL,
    changed_nanos INTEGER NOT NULL,
    user_id       INTEGER NOT NULL,
    key_id        INTEGER,
    PRIMARY KEY (number, bucket_id, file_id, directory_id, name)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX file_names_by_place ON file_names (directory_id, name);
CREATE TRIGGER file_name_removed AFTER DELETE ON files BEGIN
    DELETE FROM file_names WHERE directory_id = old.directory_id AND name = old.name;
END;
