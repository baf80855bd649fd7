//! Users, groups, logins, grants, access keys and share links (P9).
//!
//! Read `core/permission.rs` first, then `rules.rs`, then `api/session.rs`.

pub(crate) mod access_key;
pub(crate) mod active_users;
pub(crate) mod grant;
pub(crate) mod group;
pub(crate) mod key;
pub(crate) mod key_details;
pub(crate) mod key_limits;
pub(crate) mod key_use;
pub(crate) mod keyring;
pub(crate) mod login_limits;
pub(crate) mod passwords;
pub(crate) mod public;
pub(crate) mod revocation;
pub(crate) mod rules;
pub(crate) mod share;
pub(crate) mod share_target;
pub(crate) mod user;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod core;
mod read;

#[cfg(test)]
pub(crate) mod tests;
