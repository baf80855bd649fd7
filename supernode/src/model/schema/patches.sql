-- Small writes that no cluster stores yet. `model/patches/mod.rs` explains the terms.
INSERT INTO counters (name, value) VALUES ('patch_bytes', 0);

CREATE TABLE patch_chains (
    chain_id       INTEGER PRIMARY KEY,
    bucket_id      INTEGER NOT NULL,
    head           INTEGER NOT NULL,
    path           TEXT NOT NULL,
    path_since     INTEGER NOT NULL,
    complete_since INTEGER NOT NULL,
    pending_bytes  INTEGER NOT NULL,
    idle_millis    INTEGER,
    failures       INTEGER NOT NULL,
    retry_millis   INTEGER NOT NULL
) STRICT;
CREATE INDEX chains_to_fold ON patch_chains (idle_millis) WHERE idle_millis IS NOT NULL;
CREATE INDEX failing_chains ON patch_chains (failures) WHERE failures > 0;

CREATE TABLE patch_bases (
    chain_id   INTEGER NOT NULL,
    sequence   INTEGER NOT NULL,
    version_id INTEGER NOT NULL,
    due_millis INTEGER,
    PRIMARY KEY (chain_id, sequence)
) STRICT, WITHOUT ROWID;
CREATE INDEX bases_by_version ON patch_bases (version_id);
CREATE INDEX bases_by_due ON patch_bases (due_millis);

-- content: empty for zeros. A truncation is zeros up to the highest offset. A higher patch_id overrides a lower one.
CREATE TABLE patches (
    patch_id    INTEGER PRIMARY KEY,
    chain_id    INTEGER NOT NULL,
    sequence    INTEGER NOT NULL,
    start_bytes INTEGER NOT NULL,
    end_bytes   INTEGER NOT NULL,
    content     BLOB NOT NULL
) STRICT;
CREATE INDEX patches_by_sequence ON patches (chain_id, sequence, start_bytes, end_bytes);

CREATE TABLE patched_versions (
    version_id  INTEGER PRIMARY KEY,
    chain_id    INTEGER NOT NULL,
    sequence    INTEGER NOT NULL,
    size_bytes  INTEGER NOT NULL,
    digest      BLOB NOT NULL,
    lineage     INTEGER NOT NULL,
    is_released INTEGER NOT NULL
) STRICT;
CREATE INDEX members_by_sequence ON patched_versions (chain_id, is_released, sequence);

CREATE TABLE folds (
    upload_id  INTEGER PRIMARY KEY,
    cluster    INTEGER NOT NULL,
    chain_id   INTEGER NOT NULL UNIQUE,
    sequence   INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL
) STRICT;
CREATE INDEX folds_by_cluster ON folds (cluster);

-- Each row counts `ROW_BYTES` in addition to its content.
CREATE TRIGGER count_added_patch AFTER INSERT ON patches BEGIN
    UPDATE counters SET value = value + 512 + length(new.content) WHERE name = 'patch_bytes';
END;
CREATE TRIGGER count_removed_patch AFTER DELETE ON patches BEGIN
    UPDATE counters SET value = value - 512 - length(old.content) WHERE name = 'patch_bytes';
END;
CREATE TRIGGER count_added_member AFTER INSERT ON patched_versions BEGIN
    UPDATE counters SET value = value + 512 WHERE name = 'patch_bytes';
END;
CREATE TRIGGER count_removed_member AFTER DELETE ON patched_versions BEGIN
    UPDATE counters SET value = value - 512 WHERE name = 'patch_bytes';
END;
