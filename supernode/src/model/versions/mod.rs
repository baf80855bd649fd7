//! Versions, their inline content and extents, their loss and their release.

pub(crate) mod content;
pub(crate) mod edited;
pub(crate) mod extents;
pub(crate) mod intermediate;
pub(crate) mod locate;
pub(crate) mod loss;
pub(crate) mod loss_check;
pub(crate) mod multipart;
pub(crate) mod references;
pub(crate) mod release;
pub(crate) mod resolve;
pub(crate) mod version;
