//! The content of a file: a stored version, and the changes that are staged on top of it.

pub(crate) mod base;
pub(crate) mod changes;
pub(crate) mod content;
pub(crate) mod extent;
pub(crate) mod local_copy;
pub(crate) mod staging;
