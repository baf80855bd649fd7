//! The handlers of `machines.proto`.

pub(crate) mod admin;
pub(crate) mod authority;
pub(crate) mod check_in;
pub(crate) mod join;
pub(crate) mod login;
mod members;
mod request;
pub(crate) mod revoke;
pub(crate) mod roles;
pub(crate) mod settings;
