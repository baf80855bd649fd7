//! Snapshots, the undo rows that changes save for them, and views of the tree as it was.

pub(crate) mod held;
pub(crate) mod lost;
pub(crate) mod save;
pub(crate) mod saved;
pub(crate) mod snapshot;
pub(crate) mod view;
pub(crate) mod visible;
