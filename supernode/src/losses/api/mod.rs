//! The RPC handlers for lost content.

pub(crate) mod list;
pub(crate) mod write_off;
