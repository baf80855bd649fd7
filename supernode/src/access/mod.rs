//! Users, groups, logins, grants, access keys and share links (P9).
//!
//! Read `core/permission.rs` at the top of the crate first, then `model/access/rules.rs` and
//! `context/login_session.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod core;
mod read;

#[cfg(test)]
pub(crate) mod tests;
