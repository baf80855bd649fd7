//! Works on many files at once: resolves sources and destinations, plans, runs in parallel, and resumes.

mod admission;
pub(crate) mod attributes;
pub(crate) mod batch;
pub(crate) mod copy_plan;
pub(crate) mod destination;
pub(crate) mod directory_times;
pub(crate) mod download_plan;
pub(crate) mod filter;
pub(crate) mod glob;
pub(crate) mod local_target;
pub(crate) mod name_collisions;
pub(crate) mod parallel;
mod patterns;
pub(crate) mod remote;
pub(crate) mod resolve;
pub(crate) mod resume;
pub(crate) mod rights;
pub(crate) mod send;
pub(crate) mod sorter;
pub(crate) mod spellings;
pub(crate) mod spool;
pub(crate) mod stdin;
pub(crate) mod symlink;
pub(crate) mod sync;
pub(crate) mod trash_walk;
pub(crate) mod upload_plan;
pub(crate) mod walk;
