//! The pure decision logic for files and directories.

pub(crate) mod bound;
pub(crate) mod metadata;
pub(crate) mod node;
