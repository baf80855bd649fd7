//! Delivers the events on the leader.

mod delivery;
pub(super) mod endpoint;
pub(crate) mod scheduler;
