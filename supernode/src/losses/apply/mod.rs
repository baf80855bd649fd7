//! The log commands for lost content.

pub(crate) mod record;
pub(crate) mod write_off;
