//! The public keys whose certificates prove no role, such as those of retired machines.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::Digest;
use parking_lot::RwLock;

/// A cloneable handle to the digests ([`common::tls::key_of`]) of the revoked keys. A change also applies to open
/// connections.
#[derive(Clone, Default, Debug)]
pub struct RevokedKeys(Arc<RwLock<BTreeSet<Digest>>>);

impl RevokedKeys {
    /// Replaces all keys.
    pub fn replace(&self, keys: BTreeSet<Digest>) {
        *self.0.write() = keys;
    }

    /// Whether `key` is revoked.
    pub fn contains(&self, key: Digest) -> bool {
        self.0.read().contains(&key)
    }

    /// All keys, sorted.
    pub fn to_vec(&self) -> Vec<Digest> {
        self.0.read().iter().copied().collect()
    }

    /// A digest of all keys, by which two servers compare theirs.
    pub fn fingerprint(&self) -> Digest {
        let mut hasher = blake3::Hasher::new();
        for key in self.0.read().iter() {
            hasher.update(key.bytes());
        }
        Digest::new(hasher.finalize().into())
    }
}
