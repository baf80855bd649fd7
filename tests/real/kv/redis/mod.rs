//! The Redis protocol: exact replies, bad input and rights, and unmodified clients.

mod clients;
mod protocol;
mod raw;
