//! Tests the commands for users and their permissions against in-memory tables.

mod accounts;
mod share_lifetime;
pub(crate) mod shares;
mod sharing;
mod sharing_model;
