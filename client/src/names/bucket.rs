//! The names and owners of buckets. See [`crate::buckets`] for their settings.

use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;

use crate::error::Error;
use crate::handles::Buckets;
use crate::json;

/// A bucket of the installation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Bucket {
    /// The first component of every path in the bucket.
    pub name: String,
    /// The user who owns the bucket. The bucket's content counts against this user's quota.
    pub owner: String,
    /// The replication factor for new uploads: copies of each chunk, on different nodes.
    pub copies: u32,
    /// The owner's quota; `None` for no limit. Quotas count file sizes, regardless of the number of copies.
    #[serde(rename = "quota_bytes", serialize_with = "json::bytes")]
    pub quota: Option<ByteCount>,
    /// The space that the owner uses, including the trash. Callers who use the bucket through a grant or an access key
    /// see 0 here, and no quota.
    #[serde(rename = "used_bytes", serialize_with = "json::bytes")]
    pub used: ByteCount,
}

impl Buckets<'_> {
    /// Lists all buckets if the caller is an admin, and otherwise those in which the caller has a right.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list(self) -> Result<Vec<Bucket>, Error> {
        Ok(self.list_details().await?.into_iter().map(|details| details.bucket).collect())
    }
}

impl From<wire::Bucket> for Bucket {
    fn from(wire: wire::Bucket) -> Self {
        Self {
            name: wire.name,
            owner: wire.owner,
            copies: wire.copies,
            quota: wire.quota_bytes.map(ByteCount::new),
            used: ByteCount::new(wire.used_bytes),
        }
    }
}
