//! Tests the commands for users and their permissions against in-memory tables.

mod accounts;
pub(crate) mod chosen_keys;
mod entry_grants;
mod entry_past;
mod expiry;
mod hand_over;
mod public;
mod share_lifetime;
mod share_saves;
pub(crate) mod shares;
mod sharing;
mod sharing_model;
