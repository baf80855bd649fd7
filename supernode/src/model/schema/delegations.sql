-- The delegations of shared mounts. `model/delegations/table.rs` describes the columns.
CREATE TABLE delegations (
    bucket_id     INTEGER NOT NULL,
    delegation_id INTEGER NOT NULL,
    mount_id      INTEGER NOT NULL,
    user_id       INTEGER NOT NULL,
    login         BLOB NOT NULL,
    prefix        TEXT NOT NULL,
    kind          INTEGER NOT NULL,
    allowed       INTEGER NOT NULL,
    is_urgent     INTEGER NOT NULL,
    may_write     INTEGER NOT NULL,
    trust_millis  INTEGER NOT NULL,
    PRIMARY KEY (bucket_id, delegation_id)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX delegations_by_id ON delegations (delegation_id);
CREATE INDEX delegations_by_path ON delegations (kind, prefix, mount_id);
CREATE INDEX delegations_of_mount ON delegations (mount_id, prefix);
CREATE INDEX delegations_of_user ON delegations (user_id, mount_id);
CREATE INDEX delegations_recalled ON delegations (allowed) WHERE allowed < kind;

-- The holder may not know that it was removed, so its delegations are only recalled.
CREATE TRIGGER delegation_holder_removed AFTER DELETE ON mounts BEGIN
    UPDATE delegations SET allowed = 0, is_urgent = 1 WHERE mount_id = old.mount_id;
END;

-- Every file with several names has such a row.
CREATE INDEX file_names_linked ON file_names (bucket_id) WHERE own_number != number;
