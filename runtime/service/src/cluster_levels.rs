//! The feature levels of a cluster. They are shared because the supernodes read each cluster's level from its reports.

use consensus::FeatureLevel;

/// Adds the command field `SetRepair::scrub_cancel`.
pub const SCRUB_CANCEL: FeatureLevel = FeatureLevel::new(2);
/// Adds the command `BindNamesGroup` and its table.
pub const NAMES_BINDING: FeatureLevel = FeatureLevel::new(3);
/// Adds the commands that are used after a group is rebuilt.
pub const RECOVERY: FeatureLevel = FeatureLevel::new(4);
/// Every build that supports this level can copy files between clusters.
pub const REPLICATION: FeatureLevel = RECOVERY;
/// Adds the placements of key-value stores.
pub const KV_STORES: FeatureLevel = FeatureLevel::new(5);
/// Adds S3 tiers.
pub const TIERS: FeatureLevel = FeatureLevel::new(6);
/// Adds seals that keep chunks of another version.
pub const KEPT_CHUNKS: FeatureLevel = FeatureLevel::new(7);
/// Adds the origins of versions, and manifests that are rebuilt from the disks.
pub const ORIGINS: FeatureLevel = FeatureLevel::new(8);
/// A tier is read-only after a rebuild, until an administrator takes it over.
pub const TIER_TAKEOVER: FeatureLevel = ORIGINS;
/// Every build that supports this level can use a tier with virtual-host addressing.
pub const TIER_VIRTUAL_HOST: FeatureLevel = ORIGINS;
/// Adds erasure coding.
pub const ERASURE: FeatureLevel = FeatureLevel::new(9);

/// Content and redundancy are given up only on complete evidence (P6).
pub const SAFEGUARDS: FeatureLevel = FeatureLevel::new(10);

/// Every build that supports this level reads a cluster's copy of a file on request (P6).
pub const VERIFIED_COPIES: FeatureLevel = FeatureLevel::new(11);
/// A cluster keeps the proof of the supernodes' timeline, for the supernodes that it has replaced (P7).
pub const TIMELINE_PROOF: FeatureLevel = VERIFIED_COPIES;

/// The highest feature level that this build knows.
pub const LATEST: FeatureLevel = VERIFIED_COPIES;
