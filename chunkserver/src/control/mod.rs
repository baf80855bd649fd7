//! The loops that report this node to its leader, carry out the leader's orders, and listen to the names group.
//!
//! | loop | period key | trigger | what it may change |
//! |---|---|---|---|
//! | [`load`] | - (1 s) | - | this node's view of its own CPU and memory |
//! | [`heartbeat`] | `heartbeat_period` | a new leader; finished orders | the node's view of its cluster |
//! | [`leader_orders`] | - | a heartbeat reply, without blocking heartbeats | the disks' epoch; drops replicas |
//! | [`link_probes`] | - (3 s) | - | the node's view of its data links |
//! | [`ticket_rules`] | `registry_period` | - | the node's view of the names group |
//! | [`copies`] | - | the leader has copies to make | on the disks: new replicas |
//! | [`small_files`] | - (0.5 s) | on the leader: the supernodes hold too many small files | creates uploads |
//! | [`replication`] | - (long poll) | on the leader: files in other clusters need a copy here | creates uploads |
//! | [`folds`] | - (long poll) | on the leader: the supernodes hold patches | creates uploads |
//! | [`scrub`] | `scrub_period` | - | marks damaged records |
//! | [`inventory`] | `inventory_period` | `inventory_delay` after the start or a new leader | drops replicas |
//!
//! These loops update [`crate::node`]. They make no decisions: orders come from a leader and carry its epoch, and the
//! node refuses epochs below the highest one that its disks have recorded (P7).

mod link;

pub(crate) mod copies;
pub(crate) mod folds;
pub(crate) mod heartbeat;
pub(crate) mod inventory;
pub(crate) mod leader_orders;
pub(crate) mod link_probes;
pub(crate) mod load;
mod network_load;
pub(crate) mod replication;
pub(crate) mod scrub;
pub(crate) mod small_files;
pub(crate) mod ticket_rules;
pub(crate) mod upload;

pub(crate) use link::LeaderLink;
