//! A bucket as the supernodes report it. Its JSON form is the reply of `--json` and of the REST API.
//!
//! Invariant: a setting of [`BucketConfig`] that no row of the table reports does not compile.

use std::time::Duration;

use common::units::ByteCount;
use proto::buckets::v1::{self as wire, BucketConfig, Limit};
use proto::objects::v1::VersioningState;
use serde::Serialize;
use utoipa::ToSchema;

use crate::erasure::Erasure;
use crate::json;
use crate::replication::ClusterAck;
use crate::snapshots::SnapshotSchedule;
use crate::tier::{TierMode, TierPolicy};
use crate::versions::{HistorySettings, Versioning};

/// A row is a field, its value unless that is the setting of the same name, and after `from` the settings that it uses.
macro_rules! details {
    (
        |$bucket:ident, $usage:ident|
        $($(#[$attribute:meta])* $field:ident: $type:ty $(= $value:expr)? $(, from $($setting:ident)+)?;)+
    ) => {
        /// A top-level directory with an owner, its settings and its usage.
        #[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
        #[schema(as = Bucket)]
        #[non_exhaustive]
        pub struct BucketDetails {
            $($(#[$attribute])* pub $field: $type,)+
            /// The settings that would give another bucket the same configuration. The quota is absent if it is hidden.
            #[serde(skip)]
            pub config: BucketConfig,
        }

        impl From<wire::Bucket> for BucketDetails {
            fn from($bucket: wire::Bucket) -> Self {
                let config = $bucket.config.unwrap_or_default();
                let $usage = $bucket.usage.unwrap_or_default();
                let BucketConfig { $($($($setting,)+)?)+ } = config.clone();
                Self { $($field $(: $value)?,)+ config }
            }
        }

        fn differing(wanted: BucketConfig, current: &BucketConfig) -> BucketConfig {
            BucketConfig { $($($($setting: wanted.$setting.filter(|it| Some(it) != current.$setting.as_ref()),)+)?)+ }
        }
    };
}

details! {
    |bucket, usage|
    /// The bucket's name, which is the first component of every path in it.
    name: String = bucket.name;
    /// The user against whose quota the bucket's content counts, or `group:NAME`.
    owner: String = owner.unwrap_or_default(), from owner;
    /// The replication factor for new uploads.
    copies: u32 = copies.unwrap_or_default(), from copies;
    /// The owner's quota, which counts file sizes regardless of the number of copies. Null if unlimited.
    #[serde(rename = "quota_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>, required)]
    owner_quota: Option<ByteCount> = usage.owner_quota_bytes.map(ByteCount::new);
    /// The bytes in all buckets of the owner.
    #[serde(rename = "used_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    owner_used: ByteCount = ByteCount::new(usage.owner_used_bytes);
    /// The bucket's own quota. Null if unlimited.
    #[serde(rename = "bucket_quota_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>, required)]
    quota: Option<ByteCount> = max(quota_bytes).map(ByteCount::new), from quota_bytes;
    /// The bytes in this bucket, including its trash, history and snapshots.
    #[serde(rename = "bucket_used_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    used: ByteCount = ByteCount::new(usage.used_bytes);
    /// Whether downloads are recorded in the audit log.
    audit_reads: bool = audit_reads.unwrap_or_default(), from audit_reads;
    /// Whether the caller uses the bucket through a grant or an access key. If so, quotas are null and usage is 0.
    usage_hidden: bool = bucket.usage.is_none();
    /// In a listing that hides the usage, the bytes that the quotas let the caller add where they may write. Null
    /// without a quota, without the right `write`, and in all other replies.
    #[schema(required)]
    room_bytes: Option<u64> = bucket.room.and_then(|room| room.max);
    /// Whether `room_bytes` is known, so that null means no quota.
    #[serde(skip)]
    is_room_known: bool = bucket.room.is_some();
    /// The number of clusters that store each file.
    clusters: u32 = clusters.unwrap_or(1), from clusters;
    /// When uploads are acknowledged: `sync` or `async`.
    #[schema(value_type = String)]
    cluster_ack: ClusterAck = if cluster_sync == Some(true) { ClusterAck::Sync } else { ClusterAck::Async },
        from cluster_sync;
    /// The clusters and sites that may hold the bucket's chunks. Empty allows every cluster.
    #[schema(required)]
    place: Option<Vec<String>> = place.map(|place| place.names), from place;
    /// The size limit for new files. Null if unlimited.
    #[schema(required)]
    max_file_bytes: Option<u64> = max(max_file_bytes), from max_file_bytes;
    /// The extensions that new files may have, in lower case and without the leading dot. Empty allows every name.
    allowed_extensions: Vec<String> = allowed_extensions.unwrap_or_default().extensions, from allowed_extensions;
    /// Null if the bucket uses no S3 tier.
    #[schema(required)]
    tier: Option<TierPolicy> = tier_policy(tier, tier_moves, tier_after_millis),
        from tier tier_moves tier_after_millis;
    /// The erasure code, such as `4+2`, or `off`. Null for a code that this build does not support.
    #[serde(serialize_with = "json::optional_text")]
    #[schema(value_type = Option<String>, required)]
    erasure: Option<Erasure> = erasure.and_then(Erasure::from_wire), from erasure;
    /// The age of a file at which it is coded. Null without a code.
    #[serde(rename = "erasure_after_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    erasure_after: Option<Duration> = erasure_after_millis.map(Duration::from_millis), from erasure_after_millis;
    /// Whether files are converted even if fewer nodes, hosts or zones may then fail.
    #[schema(required)]
    accept_lower_tolerance: Option<bool>, from accept_lower_tolerance;
    /// Whether the bucket keeps history: `off`, `on` or `suspended`.
    versioning: Versioning = versioning.map(Versioning::from_wire).unwrap_or_default(), from versioning;
    /// How many earlier versions of each file are kept. Null if unlimited.
    #[schema(required)]
    keep_versions: Option<u32> = max(keep_versions).and_then(|count| count.try_into().ok()), from keep_versions;
    /// How long a version is kept after it was replaced or deleted. Null if unlimited.
    #[serde(rename = "keep_versions_for_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    keep_versions_for: Option<Duration> = max_age(keep_versions_millis), from keep_versions_millis;
    /// Whether versions can be locked.
    object_lock: bool = object_lock.unwrap_or_default(), from object_lock;
    /// How long deleted and replaced files stay in the trash. 0 if it is off, null for the supernodes' default.
    #[serde(rename = "trash_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    trash: Option<Duration> = trash_millis.map(Duration::from_millis), from trash_millis;
    /// Whether a write that would exceed a quota is refused, instead of purging the oldest trash.
    #[schema(required)]
    trash_strict: Option<bool>, from trash_strict;
    /// Whether share links can be created and used.
    #[schema(required)]
    links: Option<bool>, from links;
    /// The longest lifetime of a share link. Null if unlimited.
    #[serde(rename = "link_max_age_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    link_max_age: Option<Duration> = max_age(link_millis_max), from link_millis_max;
    /// Whether grants to everyone are allowed. Only such a grant makes files public.
    #[schema(required)]
    public: Option<bool>, from public;
    /// The schedule of snapshots, such as `hourly=24,daily=30`, or `off`.
    #[serde(serialize_with = "json::optional_text")]
    #[schema(value_type = Option<String>, required)]
    snapshots: Option<SnapshotSchedule>, from snapshots;
    /// The number of snapshots; 0 unless the caller may list the whole bucket.
    snapshot_count: u32 = bucket.snapshot_count;
    /// Whether the bucket records a change feed.
    #[schema(required)]
    changes: Option<bool>, from changes;
    /// The parts of `bucket_used_bytes`. Null if the usage is hidden.
    #[serde(rename = "bucket_usage")]
    #[schema(required)]
    usage: Option<UsageBreakdown> = usage.breakdown.map(UsageBreakdown::from);
}

fn max(limit: Option<Limit>) -> Option<u64> {
    limit?.max
}

fn max_age(limit: Option<Limit>) -> Option<Duration> {
    max(limit).map(Duration::from_millis)
}

fn tier_policy(name: Option<String>, moves: Option<bool>, after_millis: Option<u64>) -> Option<TierPolicy> {
    let name = name.filter(|name| !name.is_empty())?;
    let mode = if moves == Some(true) { TierMode::Move } else { TierMode::Mirror };
    Some(TierPolicy { name, mode, after_millis: after_millis.unwrap_or_default() })
}

impl BucketDetails {
    /// Versioning, its limits and object lock.
    pub const fn history(&self) -> HistorySettings {
        let Self { versioning, keep_versions, keep_versions_for, object_lock, .. } = *self;
        HistorySettings { versioning, keep_versions, keep_versions_for, object_lock }
    }
}

/// The settings of `wanted` that would change a bucket whose configuration is `current`.
pub fn difference(wanted: &BucketConfig, current: &BucketConfig) -> BucketConfig {
    let mut changes = differing(wanted.clone(), current);
    // Object lock turns versioning on, so a request for another state contradicts it even if that state is current.
    if wanted.object_lock() && wanted.versioning() != VersioningState::Enabled {
        changes.versioning = wanted.versioning;
    } else if wanted.versioning() == VersioningState::Off && current.versioning() == VersioningState::Suspended {
        changes.versioning = None;
    }
    // A new code resets the acceptance.
    if changes.erasure.is_some() && current.accept_lower_tolerance() {
        changes.accept_lower_tolerance = wanted.accept_lower_tolerance;
    }
    changes
}

/// The bytes that count against a quota, by kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[schema(as = BucketUsage)]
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
