//! The undo window of dropped stores (P6).
//!
//! A *dropped* store has no bucket, so its name is free and nobody can open it. Its cluster keeps running and repairing
//! its replicas until the store is *restored* or *purged*. Stopped replicas would be cheaper, but would miss drains and
//! changes of certificates and master keys.

pub(crate) mod apply;
pub(crate) mod background;

#[cfg(test)]
mod tests;
