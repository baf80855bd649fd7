//! The log commands for lost content.

mod record;
pub(crate) mod write_off;
