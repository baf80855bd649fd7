//! One member of a group: how it founds, joins or resumes the group ([`start`]), and its data directory.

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
