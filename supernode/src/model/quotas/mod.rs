//! The quotas of directories, and the room that all quotas together leave at a path.
//!
//! `write/room.rs` and `write/directory_room.rs` enforce them.

pub(crate) mod room;
pub(crate) mod table;
