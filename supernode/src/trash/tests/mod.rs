//! Tests the commands for the trash against in-memory tables.

mod rules;
pub(crate) mod trash_parts;
