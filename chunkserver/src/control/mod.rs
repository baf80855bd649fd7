//! The loops that report this node to its leader, carry out the leader's orders, and listen to the names layer.
//!
//! | loop | period key | trigger | what it may change |
//! |---|---|---|---|
//! | [`load`] | - (1 s) | - | this node's view of its own CPU and memory |
//! | [`heartbeat`] | `heartbeat_period` | a new leader; orders carried out | the node's view of its cluster; through [`leader_orders`], which a heartbeat never waits for: the epoch on the disks, ordered drops |
//! | [`ticket_rules`] | `registry_period` | - | the node's view of the names layer |
//! | [`copies`] | - | the leader has copies to make | on the disks: new replicas |
//! | [`small_files`] | - (0.5 s) | this node leads, and the supernodes hold too many small files | creates uploads, like a client |
//! | [`scrub`] | `scrub_period` | - | marks damaged records |
//! | [`inventory`] | `inventory_period` | `inventory_delay` after the start, or after a new leader | on the disks: ordered drops |
//!
//! Updates [`crate::node`]. Makes no decisions: orders come from a leader and carry its epoch, and the node refuses
//! epochs below the highest one that its disks have recorded (P7).

mod link;

pub(crate) mod copies;
pub(crate) mod heartbeat;
pub(crate) mod inventory;
pub(crate) mod leader_orders;
pub(crate) mod load;
mod network_load;
pub(crate) mod scrub;
pub(crate) mod small_files;
pub(crate) mod ticket_rules;

pub(crate) use link::LeaderLink;
