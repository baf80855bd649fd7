//! The plain types that the features share with transfers and routing, and their conversion from wire types. Makes no
//! calls.
//!
//! This module is private. [`crate::names`], [`crate::access`] and [`crate::snapshots`] export its items.

mod credentials;
mod entry;
mod installation;
mod repair_step;
mod report_age;
mod right;
mod snapshot_path;

pub use credentials::KeyCredentials;
pub use entry::{Entry, EntryDetails, EntryKind};
pub use installation::{
    ClusterState, DiskInfo, DiskMoves, Durability, Evenness, GroupState, Load, Member, NodeInfo, NodeState, Repair,
    Replication, VotePolicy,
};
pub use repair_step::RepairStep;
pub(crate) use report_age::REPORT_AGE_MAX;
pub use right::Right;
pub use snapshot_path::{SnapshotPath, check_writable, live_bucket};
