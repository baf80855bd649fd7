//! Serves and trims the change feeds of buckets. `model/changes/` has their tables.

pub(crate) mod api;
pub(crate) mod background;
pub(crate) mod core;
mod read;

#[cfg(test)]
pub(crate) mod tests;
