//! The Redis protocol: exact replies, bad input and rights, and unmodified clients.

mod clients;
mod differential;
mod load;
mod merging;
mod protocol;
mod raw;
pub(crate) mod writer;
