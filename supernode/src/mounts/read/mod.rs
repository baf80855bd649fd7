//! The queries of mounts.

pub(super) mod list;
pub(crate) mod nodes;
pub(super) mod space;
