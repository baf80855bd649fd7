-- The patches whose bytes a cluster stores. See `model/patches/blob.rs`.
CREATE TABLE patch_blobs (
    chain_id   INTEGER NOT NULL,
    sequence   INTEGER NOT NULL,
    version_id INTEGER NOT NULL,
    PRIMARY KEY (chain_id, sequence)
) STRICT, WITHOUT ROWID;
CREATE INDEX patch_blobs_by_version ON patch_blobs (version_id);
