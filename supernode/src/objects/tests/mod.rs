//! Tests the commands for S3 objects against in-memory tables.

pub(crate) mod imports;
pub(crate) mod objects;
mod objects_model;
mod stable_keys;
