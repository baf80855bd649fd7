//! Repair (re-replication): creates missing copies and drops surplus ones.
//!
//! [`survey`] finds the chunks, and [`queue`] sorts them by urgency. `api/lease_copies` hands them to nodes that have
//! capacity, and `control/copies` makes the copies on those nodes. `core/redundancy` decides which copies count, where
//! the next copy goes and which copies may be dropped. That module is consulted during planning and again when the plan
//! is applied.
//!
//! [`rebalance`] uses the same steps to move copies from full disks to empty ones. [`hot_copies`] uses them to spread
//! the readers of hot chunks. [`misplaced`] counts the chunks that rebalancing must move to other failure domains, and
//! [`drain_obstacles`] explains why a drain does not finish. [`repairs`] owns the state that they share.
//!
//! Invariants: a copy is committed as `Writing`, with its own generation, before its first byte is written (P7).
//! Nothing is copied or dropped during a suspected correlated outage ([`super::core::outage`], P6).
//!
//! Because each copy has its own generation, a delayed order to drop an older replica cannot affect the new one.
//! Deleted files are still reclaimed during a suspected outage.
//!
//! Nodes pull their work, so all of them repair in parallel and none waits for a slow node. If the leader assigned the
//! work instead, it would need the current load of every node. A queue replicated through Raft would need one huge
//! command to add all chunks of a dead node.

mod conversions;
pub(crate) mod damage_log;
pub(crate) mod findings;
mod hot_chunks;
pub(crate) mod moves;
pub(crate) mod queue;
pub(crate) mod repairs;

pub(crate) mod chunk_copies;
pub(crate) mod drain_obstacles;
pub(crate) mod hot_copies;
pub(crate) mod misplaced;
pub(crate) mod rebalance;
pub(crate) mod surplus;
pub(crate) mod survey;
pub(crate) mod tolerance;
