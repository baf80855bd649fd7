//! The pure decision logic for users and their permissions.

pub(crate) mod key_id;
pub(crate) mod permission;
pub(crate) mod quota;
pub(crate) mod signature;
pub(crate) mod user_name;
pub(crate) mod visible;
