//! Tests the commands for the trash against in-memory tables.

mod forecast;
pub(crate) mod rules;
mod trash_parts;
