//! Tests the commands for files and directories against in-memory tables.

mod browsing;
mod census;
pub(crate) mod directories;
mod model;
