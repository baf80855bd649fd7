//! Upload sessions, from opening to publication, and inline files.
//!
//! Read `api/open_upload.rs` and `api/publish.rs` first: the two ends of an upload. Then read `apply/publish.rs`.

pub(crate) mod progress;

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;
pub(crate) mod read;

#[cfg(test)]
pub(crate) mod tests;
