//! Lost content (P14): which stored versions no cluster can deliver, and which names refer to them.
//!
//! The state belongs to a *blob*, a version with its own content in clusters. Every name inherits the state of its
//! blobs, so a rename, a copy or a deletion needs no bookkeeping. The clusters are the authority: the leader asks them
//! (`verify.rs`) after every event that can lose content, and keeps asking about the blobs that it has recorded.
//!
//! Read `model/versions/loss.rs` first, then `background.rs`.

pub(crate) mod status;
pub(crate) mod verify;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;

#[cfg(test)]
pub(crate) mod tests;
