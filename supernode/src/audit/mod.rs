//! The audit log. A command writes its own record (`model/command.rs`). Other events pass through
//! `context/trail.rs` and `context/memory/audit_queue.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;

#[cfg(test)]
mod tests;
