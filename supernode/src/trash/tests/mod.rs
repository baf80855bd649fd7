//! Tests the commands for the trash against in-memory tables.

mod forecast;
pub(crate) mod rules;
pub(crate) mod trash_parts;
