//! The log commands for users and their permissions.

pub(crate) mod access_keys;
pub(crate) mod create_user;
mod date_keys;
mod describe;
mod entry_grants;
pub(crate) mod grants;
pub(crate) mod groups;
pub(crate) mod hand_over;
mod logout;
pub(crate) mod public;
pub(crate) mod remove_user;
mod rotate_signing_key;
mod set_password;
mod set_quota;
mod set_role;
mod set_user_enabled;
pub(crate) mod shares;
