//! The pure decision logic for users and their permissions.

pub(crate) mod signature;
