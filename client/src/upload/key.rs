//! The idempotency key that makes it safe to retry an upload.

use common::ids::IdempotencyKey;
use common::time::ClusterTime;

/// The idempotency key of an upload: all uploads with the same key yield the same version, never a second one (P4).
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct UploadKey {
    /// Random bytes.
    pub key: IdempotencyKey,
    /// The cluster time of the names group when the key was created. Keys older than the dedupe window are refused.
    pub born: ClusterTime,
}

impl UploadKey {
    /// The key under which the upload continues in another cluster. It is derived, so that a retry with this key finds
    /// that session. The supernodes check `born` only when they open a session.
    pub(super) fn successor(self, born: ClusterTime) -> Self {
        let mut bytes = *self.key.bytes();
        // The first six bytes are a timestamp, which keeps new keys adjacent in the supernodes' indexes.
        let (_, random) = bytes.split_at_mut(6);
        blake3::Hasher::new().update(b"failover").update(self.key.bytes()).finalize_xof().fill(random);
        Self { key: IdempotencyKey::new(bytes), born }
    }
}
