//! The queries behind read requests. Each query first checks its caller with [`permission`].
//!
//! Invariant (P10): a query reads a bounded number of rows, and returns the position at which it stopped.

pub(crate) mod details;
pub(crate) mod list;
pub(crate) mod sorted;

#[cfg(test)]
mod tests;
