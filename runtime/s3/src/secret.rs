//! A tier's secret, from which the clusters' keys are derived, and its encrypted copy in the S3 bucket. With that copy,
//! supernodes can add the tier again after they were restored from a backup that lacks it.
//!
//! The copy is a wrapped data key in text form, a line feed, and the secret, encrypted with that data key in the format
//! of [`common::encryption::object`].

use std::path::Path;

use common::encryption::object::{self, Sealer};
use common::encryption::{DataKey, KeyId, MasterKeys, WrappedKey};
use common::ids::ClusterId;

use crate::Error;
use crate::bucket::Bucket;

pub type Secret = [u8; 32];

const PURPOSE: &str = "tier secret";
const COPY_BYTES_MAX: usize = 1024;

/// The key that encrypts the objects of `cluster`. It cannot decrypt those of other clusters (P9).
pub fn cluster_key(secret: &Secret, cluster: ClusterId) -> [u8; 32] {
    blake3::derive_key("dbfs tier key 1", &[secret.as_slice(), cluster.bytes()].concat())
}

pub struct SecretCopy {
    key: WrappedKey,
    sealed: Vec<u8>,
}

impl SecretCopy {
    pub fn seal(secret: &Secret, keys: &MasterKeys) -> Self {
        let key = DataKey::generate();
        let mut sealer = Sealer::new(&key, PURPOSE);
        let mut sealed = sealer.push(secret);
        sealed.extend(sealer.finish());
        Self { key: key.wrap(keys), sealed }
    }

    /// The master key that opens this copy.
    pub const fn master(&self) -> KeyId {
        self.key.master()
    }

    /// `None` if `keys` lack the master key, or the copy is damaged.
    pub fn open(&self, keys: &MasterKeys) -> Option<Secret> {
        let key = self.key.unwrap_with(Some(keys), Path::new(PURPOSE)).ok()?;
        let mut secret = Vec::new();
        let collect = |frame: &mut [u8]| {
            secret.extend_from_slice(frame);
            Ok(())
        };
        object::open(&key, PURPOSE, self.sealed.as_slice(), collect).ok()?;
        secret.try_into().ok()
    }

    /// Reads the copy of the installation `group`.
    pub async fn fetch(bucket: &Bucket, group: &str) -> Result<Self, Error> {
        let mut body = bucket.get(&object_name(group), None).await?;
        let bytes = body.read_up_to(COPY_BYTES_MAX).await?;
        Self::decode(&bytes).ok_or_else(|| body.damaged_error())
    }

    pub async fn store(&self, bucket: &Bucket, group: &str) -> Result<(), Error> {
        bucket.put(&object_name(group), vec![self.encode().into()]).await
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [format!("{}\n", self.key).as_bytes(), &self.sealed].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let key = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        Some(Self { key, sealed: parts.next()?.to_vec() })
    }
}

fn object_name(group: &str) -> String {
    format!("keys/{group}")
}
