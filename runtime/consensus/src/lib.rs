//! A replicated SQLite state machine. Two *layers* build on it: the supernodes' Raft group (the *names group*), and the
//! Raft group of every cluster.
//!
//! **Owns**: the Raft log and its format, elections, epochs, cluster time, membership, snapshots, the transport
//! between members, and the rule that a group is founded once. Only this crate imports openraft, and its API exposes
//! no openraft type.
//!
//! **Never knows**: what a command means. A layer implements [`Machine`]; everything else is the same for all layers.
//!
//! A module imports only those in its row or below, and there is no cycle. `cargo xtask tidy` enforces that.
//!
//! | layer | modules | contains |
//! |---|---|---|
//! | handle | `group` | the API of a running member |
//! | work | `background`, `hosted`, `rebuild`, `copied` ... | the loops, and the tools for stopped members |
//! | member | `member`, `propose`, `membership` | the start of a member, its proposals, and the choice of voters |
//! | transport | `transport` | the messages between members, and their checks |
//! | storage | `log`, `state`, `history`, `raft`, `cluster_time` | the log, the tables, and their position and time |
//! | mechanisms | `schema`, `engine`, `sqlite`, `vfs`, `liveness` ... | formats, SQLite, and the evidence of failures |
//! | base | `machine`, `settings`, `status`, `error`, `health` ... | plain types |
//!
//! Read [`machine`] first, then [`group`], then `member/start.rs`, then `schema.rs` for the formats on disk.

#![warn(missing_docs)]

mod vfs;

pub mod machine;
pub mod settings;
pub mod status;
mod timeline;

mod figures;
mod health;
mod space;

mod backup_file;
pub mod copied;
pub mod derived;
pub mod error;
pub mod group;
mod hosted;

mod member;

mod free_pages;
mod schema;
mod sqlite;

mod history;
mod log;
mod state;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod fuzz;

mod blocking;
mod engine;
mod liveness;
mod raft;
pub mod simulation;
mod transport;

mod cluster_time;
mod propose;

mod membership;

mod background;

pub mod rebuild;

pub use cluster_time::TimeEstimate;
pub use error::Error;
pub use figures::GroupFigures;
pub use group::queries::Query;
pub use group::{ExportedState, Group};
pub use hosted::{HostedGroups, Hosting};
pub use machine::{CommandContext, DivergenceContext, FeatureLevel, Machine, RebuildContext, SpaceUse};
pub use member::restore::{Restored, restore_member};
pub use membership::order_validation::MemberOrder;
pub use proto::names::v1::VotePolicy;
pub use settings::{Limits, Settings, Timings, VOTERS_AUTOMATIC};
pub use sqlite::open_in_memory;
pub use state::{former_addresses, is_rebuilt_elsewhere, level_of_tables, set_level_of_tables, within_steps};
pub use status::{Condition, GroupStatus, Member, MemberFaults, MemberRecord, Reachability, Role, Sites};
pub use timeline::Timeline;
