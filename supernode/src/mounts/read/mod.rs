//! The queries of mounts.

pub(super) mod list;
pub(super) mod nodes;
pub(super) mod space;
