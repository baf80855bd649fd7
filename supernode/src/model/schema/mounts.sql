-- The inodes of directories, and the registered mounts with their leases and locks.

-- A directory without a row has a derived number and times. Directory 0 is `/`. number: NULL unless a mount chose it.
-- The times are nanoseconds since 1970, wall clock, and may be negative.
CREATE TABLE directory_inodes (
    directory_id   INTEGER PRIMARY KEY,
    number         INTEGER,
    modified_nanos INTEGER NOT NULL,
    changed_nanos  INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX directory_inodes_by_number ON directory_inodes (number) WHERE number IS NOT NULL;
CREATE TRIGGER directory_inode_removed AFTER DELETE ON directories BEGIN
    DELETE FROM directory_inodes WHERE directory_id = old.directory_id;
END;

-- lease: the path of the leased directory with a trailing slash, or NULL. description: a `MountDescription`.
CREATE TABLE mounts (
    mount_id       INTEGER PRIMARY KEY,
    user_id        INTEGER NOT NULL,
    lease          TEXT,
    description    BLOB NOT NULL,
    renewed_millis INTEGER NOT NULL,
    expires_millis INTEGER NOT NULL,
    lock_count     INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX mounts_by_lease ON mounts (lease) WHERE lease IS NOT NULL;
CREATE INDEX mounts_by_age ON mounts (renewed_millis);
CREATE INDEX mounts_of_user ON mounts (user_id, renewed_millis);
CREATE TRIGGER mounting_user_removed AFTER DELETE ON users BEGIN
    DELETE FROM mounts WHERE user_id = old.user_id;
END;

-- number: an inode number. directory_id: the locked directory, or the current directory of the locked file. path: where
-- the file was locked, for display.
CREATE TABLE locks (
    mount_id     INTEGER NOT NULL,
    number       INTEGER NOT NULL,
    bucket_id    INTEGER NOT NULL,
    directory_id INTEGER NOT NULL,
    is_exclusive INTEGER NOT NULL,
    path         TEXT NOT NULL,
    PRIMARY KEY (mount_id, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX locks_by_file ON locks (bucket_id, number);
CREATE TRIGGER lock_added AFTER INSERT ON locks BEGIN
    UPDATE mounts SET lock_count = lock_count + 1 WHERE mount_id = new.mount_id;
END;
CREATE TRIGGER lock_removed AFTER DELETE ON locks BEGIN
    UPDATE mounts SET lock_count = lock_count - 1 WHERE mount_id = old.mount_id;
END;
CREATE TRIGGER mount_removed AFTER DELETE ON mounts BEGIN
    DELETE FROM locks WHERE mount_id = old.mount_id;
END;
