//! The feature levels at which a cluster serves. They are shared because the supernodes read each cluster's level from
//! its reports.

use consensus::FeatureLevel;

/// The level of the previous release, and the lowest at which a cluster serves.
pub const PREVIOUS_LEVEL: FeatureLevel = FeatureLevel::new(10);

/// Every build that supports this level reads a cluster's copy of a file on request (P6).
pub const VERIFIED_COPIES: FeatureLevel = FeatureLevel::new(11);
/// A cluster keeps the proof of the supernodes' timeline, for the supernodes that it has replaced (P7).
pub const TIMELINE_PROOF: FeatureLevel = VERIFIED_COPIES;
/// Every build that supports this level pulls chunks from other clusters when its leader orders that.
pub const PULLS: FeatureLevel = VERIFIED_COPIES;
/// The record of each member has the site in its configuration.
pub const SITES: FeatureLevel = VERIFIED_COPIES;
/// Every build that supports this level accepts grants with a load key.
pub const LOAD_KEYS: FeatureLevel = VERIFIED_COPIES;

/// The highest feature level that this build knows.
pub const LATEST: FeatureLevel = VERIFIED_COPIES;
