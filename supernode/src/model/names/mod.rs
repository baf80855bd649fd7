//! The tree of directories and files, with S3 keys, inodes and the version history.

pub(crate) mod arrival;
pub(crate) mod below;
pub(crate) mod change_time;
pub(crate) mod entry;
pub(crate) mod file_name;
pub(crate) mod former;
pub(crate) mod history;
pub(crate) mod imported;
pub(crate) mod inode;
pub(crate) mod keys;
pub(crate) mod linked;
pub(super) mod parent;
pub(crate) mod past_imports;
pub(crate) mod real_key;
pub(crate) mod slot;
pub(crate) mod subtree_totals;
pub(crate) mod summary;
pub(super) mod totals_change;
pub(crate) mod tree;
pub(crate) mod version_id;
pub(crate) mod walk;
