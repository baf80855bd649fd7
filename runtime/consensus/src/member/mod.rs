//! One member of a group: how it founds, joins or resumes the group ([`start`]), its data directory, its health and
//! disk space, and how it answers requests of its peers.

pub(crate) mod conversion;
pub(crate) mod data_dir;
pub(crate) mod fence;
pub(crate) mod founding;
pub(crate) mod integrity;
pub(crate) mod old_voters;
pub(crate) mod own_key;
pub(crate) mod quarantine;
pub(crate) mod restore;
pub(crate) mod start;

pub(crate) mod duplicate_identity;
pub(crate) mod health;
pub(crate) mod order_execution;
pub(crate) mod peer_requests;
pub(crate) mod space;
