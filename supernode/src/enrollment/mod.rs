//! Lets the machines of `dbfs server` join, issues their certificates from the stored CA, and gives them the
//! installation's settings.
//!
//! Invariants (P9): an invitation admits one machine. A certificate has only a role that an administrator has granted,
//! and no name that the machine has taken from another. The tables hold only digests of the secrets of invitations and
//! machines. Removing a machine revokes every key for which it has asked for a certificate.
//!
//! Read `tables.rs` first, then `api/join.rs` and `api/check_in.rs`.

pub(crate) mod api;
pub(crate) mod apply;
mod audit;
mod core;
pub(crate) mod domains;
mod founders;
pub(crate) mod revoked_keys;
mod roles;
mod settings;
mod sites;
pub(crate) mod status;
pub(crate) mod tables;

#[cfg(test)]
mod tests;
