//! A bucket as the supernodes report it.

use std::time::Duration;

use common::units::ByteCount;
use proto::buckets::v1 as wire;
use proto::names::v1 as names;
use serde::Serialize;

use super::config::BucketConfig;
use crate::erasure::Erasure;
use crate::json;
use crate::names::Bucket;
use crate::replication::ClusterPolicy;
use crate::snapshots::SnapshotSchedule;
use crate::tier::{TierMode, TierPolicy};
use crate::versions::HistorySettings;

/// A bucket with all its settings and its usage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct BucketDetails {
    /// The name, the replication factor, and the owner with their quota and usage.
    #[serde(flatten)]
    pub bucket: Bucket,
    /// The bucket's quota; `None` if only the owner's quota applies.
    #[serde(rename = "bucket_quota_bytes", serialize_with = "json::bytes")]
    pub quota: Option<ByteCount>,
    /// The space that the bucket uses, including its trash.
    #[serde(rename = "bucket_used_bytes", serialize_with = "json::bytes")]
    pub used: ByteCount,
    /// Whether downloads are recorded in the audit log.
    pub audit_reads: bool,
    /// Whether the caller uses the bucket through a grant or an access key. If so, all quotas are `None` and all usage
    /// is 0.
    pub usage_hidden: bool,
    /// How the bucket's files are spread over clusters.
    #[serde(flatten)]
    pub cluster_policy: ClusterPolicy,
    /// The size limit for new files.
    pub max_file_bytes: Option<u64>,
    /// The extensions that new files may have, in lower case and without the leading dot. Empty allows every name.
    pub allowed_extensions: Vec<String>,
    /// `None` if the bucket uses no S3 tier.
    pub tier: Option<TierPolicy>,
    /// `None` for a code that this build does not support.
    #[serde(serialize_with = "json::optional_text")]
    pub erasure: Option<Erasure>,
    /// The age of a file at which it is coded; `None` without a code.
    #[serde(rename = "erasure_after_millis", serialize_with = "json::millis")]
    pub erasure_after: Option<Duration>,
    /// Whether files are converted even if fewer nodes, hosts or zones may then fail.
    pub accept_lower_tolerance: Option<bool>,
    /// Versioning, its limits and object lock.
    #[serde(flatten)]
    pub history: HistorySettings,
    /// How long deleted and replaced files stay in the trash. Zero: the trash is off. `None`: the supernodes' default.
    #[serde(rename = "trash_millis", serialize_with = "json::millis")]
    pub trash: Option<Duration>,
    /// Whether a write that would exceed a quota is refused, instead of purging the oldest trash.
    pub trash_strict: Option<bool>,
    /// Whether share links can be created and used.
    pub links: Option<bool>,
    /// The longest lifetime of a share link; `None` if unlimited.
    #[serde(rename = "link_max_age_millis", serialize_with = "json::millis")]
    pub link_max_age: Option<Duration>,
    /// Whether grants to everyone are allowed.
    pub public: Option<bool>,
    /// The schedule of snapshots.
    #[serde(serialize_with = "json::optional_text")]
    pub snapshots: Option<SnapshotSchedule>,
    /// The number of snapshots; 0 unless the caller may list the whole bucket.
    pub snapshot_count: u32,
    /// Whether the bucket records a change feed.
    pub changes: Option<bool>,
    /// The parts of `used`. `None` if the usage is hidden.
    #[serde(rename = "bucket_usage")]
    pub usage: Option<UsageBreakdown>,
}

/// The bytes that count against a quota, by kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct UsageBreakdown {
    /// Current versions.
    pub file_bytes: u64,
    /// Earlier versions.
    pub history_bytes: u64,
    /// Deleted and replaced files in the trash.
    pub trash_bytes: u64,
    /// The parts of unfinished multipart uploads.
    pub part_bytes: u64,
    /// Versions that only snapshots hold.
    pub snapshot_bytes: u64,
}

impl std::iter::Sum for UsageBreakdown {
    fn sum<I: Iterator<Item = Self>>(buckets: I) -> Self {
        buckets.fold(Self::default(), |sum, more| Self {
            file_bytes: sum.file_bytes.saturating_add(more.file_bytes),
            history_bytes: sum.history_bytes.saturating_add(more.history_bytes),
            trash_bytes: sum.trash_bytes.saturating_add(more.trash_bytes),
            part_bytes: sum.part_bytes.saturating_add(more.part_bytes),
            snapshot_bytes: sum.snapshot_bytes.saturating_add(more.snapshot_bytes),
        })
    }
}

impl From<wire::UsageBreakdown> for UsageBreakdown {
    fn from(wire: wire::UsageBreakdown) -> Self {
        let wire::UsageBreakdown { file_bytes, history_bytes, trash_bytes, part_bytes, snapshot_bytes } = wire;
        Self { file_bytes, history_bytes, trash_bytes, part_bytes, snapshot_bytes }
    }
}

impl BucketDetails {
    /// The settings that would give another bucket the same configuration. The quota is absent if it is hidden.
    pub fn config(&self) -> BucketConfig {
        let tier = self.tier.as_ref();
        let moving = tier.filter(|tier| tier.mode == TierMode::Move);
        BucketConfig {
            owner: Some(self.bucket.owner.clone()),
            quota: (!self.usage_hidden).then_some(self.quota),
            audit_reads: Some(self.audit_reads),
            max_file_bytes: Some(self.max_file_bytes),
            allowed_extensions: Some(self.allowed_extensions.clone()),
            copies: Some(self.bucket.copies),
            clusters: Some(self.cluster_policy.clusters),
            cluster_ack: Some(self.cluster_policy.cluster_ack),
            tier: Some(tier.map(|tier| tier.name.clone())),
            tier_mode: tier.map(|tier| tier.mode),
            tier_after: moving.map(|tier| Duration::from_millis(tier.after_millis)),
            versioning: Some(self.history.versioning),
            keep_versions: Some(self.history.keep_versions),
            keep_versions_for: Some(self.history.keep_versions_for),
            object_lock: Some(self.history.object_lock),
            trash: self.trash,
            trash_strict: self.trash_strict,
            links: self.links,
            link_max_age: self.links.map(|_| self.link_max_age),
            public: self.public,
            snapshots: self.snapshots,
            changes: self.changes,
            erasure: self.erasure,
            erasure_after: self.erasure_after,
            accept_lower_tolerance: self.accept_lower_tolerance,
        }
    }
}

impl From<wire::Bucket> for BucketDetails {
    fn from(wire: wire::Bucket) -> Self {
        let history = wire.config.as_ref().map(|config| HistorySettings {
            versioning: config.versioning().into(),
            keep_versions: config.keep_versions.and_then(|limit| limit.max?.try_into().ok()),
            keep_versions_for: config.keep_versions_millis.and_then(|limit| limit.max).map(Duration::from_millis),
            object_lock: config.object_lock(),
        });
        let config = wire.config.as_ref();
        Self {
            history: history.unwrap_or_default(),
            trash: config.and_then(|config| config.trash_millis).map(Duration::from_millis),
            trash_strict: config.and_then(|config| config.trash_strict),
            links: config.and_then(|config| config.links),
            link_max_age: config.and_then(|config| config.link_millis_max?.max).map(Duration::from_millis),
            public: config.and_then(|config| config.public),
            snapshots: config.and_then(|config| config.snapshots),
            snapshot_count: wire.snapshot_count,
            changes: config.and_then(|config| config.changes),
            erasure: config.and_then(|config| config.erasure).and_then(Erasure::from_wire),
            erasure_after: config.and_then(|config| config.erasure_after_millis).map(Duration::from_millis),
            accept_lower_tolerance: config.and_then(|config| config.accept_lower_tolerance),
            usage: wire.usage.and_then(|usage| usage.breakdown).map(UsageBreakdown::from),
            ..names::Bucket::from(wire).into()
        }
    }
}

/// The history settings get their defaults, because this message lacks them.
impl From<names::Bucket> for BucketDetails {
    fn from(wire: names::Bucket) -> Self {
        Self {
            quota: wire.bucket_quota_bytes.map(ByteCount::new),
            used: ByteCount::new(wire.bucket_used_bytes),
            audit_reads: wire.audit_reads,
            usage_hidden: wire.usage_hidden,
            cluster_policy: wire.cluster_policy.map(ClusterPolicy::from).unwrap_or_default(),
            max_file_bytes: wire.max_file_bytes,
            allowed_extensions: wire.allowed_extensions.clone(),
            tier: wire.tier_policy.clone().map(TierPolicy::from),
            history: HistorySettings::default(),
            trash: None,
            trash_strict: None,
            links: None,
            link_max_age: None,
            public: None,
            snapshots: None,
            snapshot_count: 0,
            changes: None,
            erasure: None,
            erasure_after: None,
            accept_lower_tolerance: None,
            usage: None,
            bucket: wire.into(),
        }
    }
}
