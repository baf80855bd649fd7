//! Client -> supernode: the configuration and the snapshots of buckets.

use crate::names::v1 as names;

generated!(pub, "buckets");

impl From<Option<u64>> for v1::Limit {
    fn from(max: Option<u64>) -> Self {
        Self { max }
    }
}

impl v1::BucketConfig {
    /// Whether no setting is present.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The older form of a bucket, which lacks the history settings.
impl From<v1::Bucket> for names::Bucket {
    fn from(v1::Bucket { name, config, usage, .. }: v1::Bucket) -> Self {
        let (config, shown) = (config.unwrap_or_default(), usage.unwrap_or_default());
        let (sync, moves, after_millis) = (config.cluster_sync(), config.tier_moves(), config.tier_after_millis());
        let tier = config.tier.filter(|tier| !tier.is_empty());
        Self {
            name,
            owner: config.owner.unwrap_or_default(),
            copies: config.copies.unwrap_or_default(),
            quota_bytes: shown.owner_quota_bytes,
            used_bytes: shown.owner_used_bytes,
            bucket_quota_bytes: config.quota_bytes.and_then(|limit| limit.max),
            bucket_used_bytes: shown.used_bytes,
            audit_reads: config.audit_reads.unwrap_or_default(),
            usage_hidden: usage.is_none(),
            cluster_policy: config.clusters.map(|clusters| names::ClusterPolicy { clusters, sync }),
            max_file_bytes: config.max_file_bytes.and_then(|limit| limit.max),
            allowed_extensions: config.allowed_extensions.unwrap_or_default().extensions,
            tier_policy: tier.map(|tier| crate::tier::v1::Policy { tier, moves, after_millis }),
        }
    }
}
