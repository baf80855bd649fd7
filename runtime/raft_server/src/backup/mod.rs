//! Metadata backups. Each leader serves a copy of its database ([`exports`]). A supernode or an administrator's command
//! writes the copies to disk ([`writer`]). [`stored`] defines the format.

pub mod exports;
mod room;
pub mod stored;
pub mod writer;

#[cfg(test)]
mod fuzz;
