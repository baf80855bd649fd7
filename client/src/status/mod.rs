//! The full status of the installation, which combines the status of every feature. [`crate::health`] derives the
//! problems from it.
//!
//! This module is private. [`crate::names`] exports its types.

mod broken_links;
mod report;
mod servers;
pub(crate) mod shard_spread;
mod space;

pub use broken_links::{BrokenLink, LinkPort, ProcessKind};
pub use report::{PatchStatus, Report, Safety, SnapshotStatus};
pub(crate) use servers::REPORT_AGE_MAX;
pub use servers::members;
pub use space::{LimitingDisk, SpaceStatus};
