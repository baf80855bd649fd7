//! What only old logs and tables need (P12).
//!
//! No request, proposal or loop runs below [`PREVIOUS_LEVEL`], but every level is still applied: after a crash,
//! acknowledged commands are only in the log, and a salvage replays a log from its start. Nothing here may change its
//! results, and a test of an old level that `apply` can reach is permanent.
//!
//! [`PREVIOUS_LEVEL`]: crate::model::levels::PREVIOUS_LEVEL

pub(crate) mod old_levels;

pub(super) mod added;
pub(crate) mod migrations;

pub(crate) mod bucket_commands;
