//! The RPC handlers for users and their permissions.

mod account;
pub(crate) mod create_user;
pub(crate) mod get_ticket_rules;
pub(crate) mod grants;
pub(crate) mod groups;
pub(crate) mod hand_over;
pub(crate) mod keys;
pub(crate) mod list_users;
pub(crate) mod login;
pub(crate) mod logout;
pub(crate) mod public;
pub(crate) mod set_password;
pub(crate) mod set_quota;
pub(crate) mod set_role;
pub(crate) mod set_user_enabled;
mod share_password;
pub(crate) mod shares;
pub(crate) mod who_am_i;
