//! The background loops for the status of the installation.

pub(crate) mod caller_links;
pub(crate) mod census;
pub(crate) mod peer_encryption;
