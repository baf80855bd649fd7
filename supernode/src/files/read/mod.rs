//! The queries behind read requests. Each query first checks its caller with [`crate::access::core::permission`].
//!
//! Invariant (P10): a query reads a bounded number of rows, and returns the position at which it stopped.

pub(crate) mod details;
pub(crate) mod entry;
pub(crate) mod list;
pub(crate) mod resolve;
pub(crate) mod sorted;
pub(crate) mod totals;
pub(crate) mod walk;

#[cfg(test)]
mod tests;
