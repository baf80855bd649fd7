//! The load that clients cause at all servers, by user, client, mount and bucket.
//!
//! Each server counts its own load (`server::load`). `survey.rs` adds it up, and `rows.rs` filters and names it.
//! `unix_users.rs` receives the reports of mounts about their Unix users.

pub(crate) mod api;
pub(crate) mod background;
mod rows;
mod survey;
pub(crate) mod unix_users;

#[cfg(test)]
mod tests;
