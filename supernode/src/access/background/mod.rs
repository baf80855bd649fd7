//! The background loops for users and their permissions.

pub(crate) mod admin_bootstrap;
pub(crate) mod admin_key;
pub(crate) mod key_ages;
pub(crate) mod signing_keys;
