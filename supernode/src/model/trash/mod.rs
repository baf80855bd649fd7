//! Deleted and replaced content, until it is released.

pub(crate) mod deadline;
pub(crate) mod expire_trash;
pub(crate) mod open_items;
pub(crate) mod purge;
pub(crate) mod purger;
pub(crate) mod reschedule;
pub(crate) mod series;
pub(crate) mod spare;
pub(crate) mod trash_item;
pub(crate) mod trash_merge;
pub(crate) mod trash_part;
pub(crate) mod trashed_keys;
pub(crate) mod work;
