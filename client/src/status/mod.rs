//! The full status of the installation, which combines the status of every feature. [`crate::health`] derives the
//! problems from it.
//!
//! This module is private. [`crate::names`] exports its types.

mod broken_links;
mod domains;
mod links;
mod report;
mod servers;
pub(crate) mod shard_spread;
mod space;

pub(crate) use domains::QuorumDependency;
pub use domains::{DomainKind, FailureDomain};
pub use links::{BrokenLink, LinkPort, ProcessKind};
pub use report::{PatchStatus, Report, Safety, SnapshotStatus};
pub use servers::members;
pub use space::{BucketTrash, LimitingDisk, SpaceStatus};
