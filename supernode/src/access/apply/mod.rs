//! The log commands for users and their permissions.

pub(crate) mod access_keys;
pub(crate) mod create_user;
mod entry_grants;
pub(crate) mod grants;
pub(crate) mod groups;
pub(crate) mod logout;
pub(crate) mod public;
pub(crate) mod remove_user;
pub(crate) mod rotate_signing_key;
pub(crate) mod set_password;
pub(crate) mod set_quota;
pub(crate) mod set_role;
pub(crate) mod set_user_enabled;
pub(crate) mod shares;
