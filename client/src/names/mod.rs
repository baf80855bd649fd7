//! Calls to the names group for users, names, trash and the installation's status. They transfer no file content.
//! Wire types are validated and converted here and in `model/`, and are not returned to callers.
//!
//! Invariant (P4): every change carries its own idempotency key, so that a retry after a lost answer is not applied
//! twice and does not affect later changes.

mod browse;
mod clusters;
mod damage;
mod delete;
mod forecast;
mod gateways;
mod identities;
mod node_order;
mod pages;
mod query;
mod replication;
mod scan_progress;
mod sso;
mod sso_answer;
mod survey;
mod trash;
mod tree;
mod tree_usage;
mod user;

pub use crate::model::{
    ClusterState, DiskInfo, DiskMoves, Durability, Entry, EntryDetails, EntryKind, Evenness, GroupState, Load, Member,
    NodeInfo, NodeState, Repair, RepairStep, Replication, VotePolicy,
};
pub use crate::status::{
    BrokenLink, BucketTrash, DomainKind, FailureDomain, LimitingDisk, LinkPort, PatchStatus, ProcessKind, Report,
    Safety, SnapshotStatus, SpaceStatus,
};
pub use browse::{BrowseOptions, ListOrder, SearchOptions};
pub use damage::{DamageReport, DamageState, DamagedCopy};
pub use delete::{DeleteOptions, Deleted};
pub use forecast::{Fate, Removal};
pub use gateways::{GatewayState, GatewayStatus};
pub use identities::{SsoIdentities, SsoIdentity};
pub use node_order::NodeOrder;
pub use pages::Pages;
pub use query::{ListOptions, SearchQuery};
pub use scan_progress::ScanProgress;
pub use sso::SsoAttempt;
pub use sso_answer::SsoAnswer;
pub(crate) use survey::Survey;
pub use trash::TrashItem;
pub use tree_usage::{AgeUsage, OwnerUsage, TreeUsage, TreeUsagePage, UnixUserUsage};
pub use user::{Login, NewUser, Role, User, UserDefaults};
