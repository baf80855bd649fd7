//! The rows of upload sessions.

pub(crate) mod lost;
pub(crate) mod moves;
pub(crate) mod session;
