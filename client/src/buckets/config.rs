//! The settings of a bucket.

use std::time::Duration;

use common::units::ByteCount;
use proto::buckets::v1 as wire;
use proto::objects::v1::VersioningState;

use crate::erasure::Erasure;
use crate::replication::ClusterAck;
use crate::snapshots::SnapshotSchedule;
use crate::tier::TierMode;
use crate::versions::Versioning;

/// The settings of a bucket. A field that is `None` stays unchanged, or gets its default in a new bucket. `Some(None)`
/// removes a limit.
///
/// The settings from `versioning` on need the right `manage` at the bucket. All others need an administrator,
/// except that any user may choose the quota of a bucket that they create.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct BucketConfig {
    /// The bucket's usage counts against this user's quota. Default: the caller.
    pub owner: Option<String>,
    /// The bucket's own quota.
    pub quota: Option<Option<ByteCount>>,
    /// Whether to record downloads in the audit log.
    pub audit_reads: Option<bool>,
    /// The size limit for new files.
    pub max_file_bytes: Option<Option<u64>>,
    /// The extensions that new files may have, such as `pdf` or `.tar.gz`. An empty list allows every name.
    pub allowed_extensions: Option<Vec<String>>,
    /// The replication factor for new uploads.
    pub copies: Option<u32>,
    /// The number of clusters that store each file: from 1 to the number that are neither retired nor draining.
    pub clusters: Option<u32>,
    /// When uploads are acknowledged.
    pub cluster_ack: Option<ClusterAck>,
    /// The name of the S3 tier. `Some(None)` stops using the current tier, and copies the data back to the nodes.
    pub tier: Option<Option<String>>,
    /// Only with a tier. The initial mode is [`TierMode::Mirror`].
    pub tier_mode: Option<TierMode>,
    /// The age of a file at which its replicas are dropped. Only for [`TierMode::Move`]; initially 0.
    pub tier_after: Option<Duration>,
    /// The erasure code, also for existing files. One cluster must have a node for each fragment.
    pub erasure: Option<Erasure>,
    /// The age of a file at which it is coded. Only with a code; initially 1 hour.
    pub erasure_after: Option<Duration>,
    /// Whether files are converted even if fewer nodes, hosts or zones may then fail. Changing the code without this
    /// setting resets it to false.
    pub accept_lower_tolerance: Option<bool>,
    /// [`Versioning::Off`] suspends versioning if the bucket has ever had it.
    pub versioning: Option<Versioning>,
    /// How many earlier versions of each file are kept.
    pub keep_versions: Option<Option<u32>>,
    /// How long a version is kept after it was replaced or deleted.
    pub keep_versions_for: Option<Option<Duration>>,
    /// Whether versions can be locked. Turns on versioning. Neither can be turned off afterwards.
    pub object_lock: Option<bool>,
    /// How long deleted and replaced files stay in the trash. Earlier items get only a longer period. Zero turns the
    /// trash off. Initially the supernodes' default.
    pub trash: Option<Duration>,
    /// Whether a write that would exceed a quota is refused, instead of purging the oldest trash.
    pub trash_strict: Option<bool>,
    /// Whether share links can be created and used.
    pub links: Option<bool>,
    /// The longest lifetime of a share link.
    pub link_max_age: Option<Option<Duration>>,
    /// Whether grants to everyone are allowed. `false` refuses new ones and suspends the existing ones.
    pub public: Option<bool>,
    /// The schedule of snapshots. Turning a period off keeps its snapshots.
    pub snapshots: Option<SnapshotSchedule>,
    /// Whether the bucket records a [change feed](crate::changes). Turning it off expires all cursors.
    pub changes: Option<bool>,
}

/// Whether a [`BucketConfig`] is meant for a new or an existing bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigureMode {
    /// The bucket must not exist.
    Create,
    /// The bucket must exist.
    Change,
}

impl BucketConfig {
    /// Whether no setting is present.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Keeps only the settings that would change a bucket whose configuration is `current`.
    #[must_use]
    pub fn changes_from(self, current: &Self) -> Self {
        fn differing<T: PartialEq>(wanted: Option<T>, current: Option<&T>) -> Option<T> {
            wanted.filter(|wanted| Some(wanted) != current)
        }
        let stays_suspended =
            (self.versioning, current.versioning) == (Some(Versioning::Off), Some(Versioning::Suspended));
        // Object lock turns versioning on, so a request for another state contradicts it even if that state is current.
        let versioning = match self.object_lock {
            Some(true) if self.versioning != Some(Versioning::On) => self.versioning,
            _ => differing(self.versioning, current.versioning.as_ref()).filter(|_| !stays_suspended),
        };
        let erasure = differing(self.erasure, current.erasure.as_ref());
        // A new code resets the acceptance.
        let accept_lower_tolerance = differing(
            self.accept_lower_tolerance,
            current.accept_lower_tolerance.as_ref().filter(|accepted| !**accepted || erasure.is_none()),
        );
        Self {
            owner: differing(self.owner, current.owner.as_ref()),
            quota: differing(self.quota, current.quota.as_ref()),
            audit_reads: differing(self.audit_reads, current.audit_reads.as_ref()),
            max_file_bytes: differing(self.max_file_bytes, current.max_file_bytes.as_ref()),
            allowed_extensions: differing(self.allowed_extensions, current.allowed_extensions.as_ref()),
            copies: differing(self.copies, current.copies.as_ref()),
            clusters: differing(self.clusters, current.clusters.as_ref()),
            cluster_ack: differing(self.cluster_ack, current.cluster_ack.as_ref()),
            tier: differing(self.tier, current.tier.as_ref()),
            tier_mode: differing(self.tier_mode, current.tier_mode.as_ref()),
            tier_after: differing(self.tier_after, current.tier_after.as_ref()),
            erasure,
            accept_lower_tolerance,
            erasure_after: differing(self.erasure_after, current.erasure_after.as_ref()),
            versioning,
            keep_versions: differing(self.keep_versions, current.keep_versions.as_ref()),
            keep_versions_for: differing(self.keep_versions_for, current.keep_versions_for.as_ref()),
            object_lock: differing(self.object_lock, current.object_lock.as_ref()),
            trash: differing(self.trash, current.trash.as_ref()),
            trash_strict: differing(self.trash_strict, current.trash_strict.as_ref()),
            links: differing(self.links, current.links.as_ref()),
            link_max_age: differing(self.link_max_age, current.link_max_age.as_ref()),
            public: differing(self.public, current.public.as_ref()),
            snapshots: differing(self.snapshots, current.snapshots.as_ref()),
            changes: differing(self.changes, current.changes.as_ref()),
        }
    }
}

impl From<BucketConfig> for wire::BucketConfig {
    fn from(config: BucketConfig) -> Self {
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let versioning = config.versioning.map(|versioning| match versioning {
            Versioning::Off => VersioningState::Off,
            Versioning::On => VersioningState::Enabled,
            Versioning::Suspended => VersioningState::Suspended,
        });
        Self {
            owner: config.owner,
            quota_bytes: config.quota.map(|limit| limit.map(ByteCount::get).into()),
            audit_reads: config.audit_reads,
            max_file_bytes: config.max_file_bytes.map(Into::into),
            allowed_extensions: config.allowed_extensions.map(|extensions| wire::Extensions { extensions }),
            copies: config.copies,
            clusters: config.clusters,
            cluster_sync: config.cluster_ack.map(|ack| ack == ClusterAck::Sync),
            tier: config.tier.map(Option::unwrap_or_default),
            tier_moves: config.tier_mode.map(|mode| mode == TierMode::Move),
            tier_after_millis: config.tier_after.map(millis),
            erasure: config.erasure.map(|erasure| erasure.code().map(Into::into).unwrap_or_default()),
            erasure_after_millis: config.erasure_after.map(millis),
            accept_lower_tolerance: config.accept_lower_tolerance,
            versioning: versioning.map(Into::into),
            keep_versions: config.keep_versions.map(|limit| limit.map(u64::from).into()),
            keep_versions_millis: config.keep_versions_for.map(|limit| limit.map(millis).into()),
            object_lock: config.object_lock,
            trash_millis: config.trash.map(millis),
            trash_strict: config.trash_strict,
            links: config.links,
            link_millis_max: config.link_max_age.map(|limit| limit.map(millis).into()),
            public: config.public,
            snapshots: config.snapshots,
            changes: config.changes,
        }
    }
}
