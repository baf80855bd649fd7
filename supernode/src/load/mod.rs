//! The load that clients cause at all servers, by user, client, mount and bucket.
//!
//! Each server counts its own load (`server::load`). `survey.rs` adds it up, and `rows.rs` filters and names it.

pub(crate) mod api;
pub(crate) mod background;
mod rows;
mod survey;

#[cfg(test)]
mod tests;
