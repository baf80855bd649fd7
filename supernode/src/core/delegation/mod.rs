//! The rules of delegations that need no tables.

pub(crate) mod contention;
pub(crate) mod demand;
pub(crate) mod timer;
