//! Users, groups, grants, access keys and share links, and the rights that they give at a path.

pub(crate) mod access_key;
pub(crate) mod by_key;
pub(crate) mod entry_grant;
pub(crate) mod entry_period;
pub(crate) mod expiry;
pub(crate) mod grant;
pub(crate) mod group;
pub(crate) mod heirs;
pub(crate) mod key;
pub(crate) mod key_details;
pub(crate) mod key_use;
pub(crate) mod past;
pub(crate) mod public;
pub(crate) mod review_shares;
pub(crate) mod revocation;
pub(crate) mod revoke_keys;
pub(crate) mod rules;
pub(crate) mod share;
pub(crate) mod share_pause;
pub(crate) mod share_target;
pub(crate) mod user;
pub(crate) mod user_defaults;
