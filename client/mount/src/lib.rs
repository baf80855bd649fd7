//! Presents a directory of DBFS as a POSIX file system.
//!
//! **Owns**: the table of inodes, data that is written but not yet published, the mount's lease or delegations,
//! file locks, and the FUSE session.
//!
//! **Never knows**: how servers are found or how chunks travel, which is the client library's job. Only `fuse/` knows
//! FUSE, so a [`Filesystem`] can be used without a kernel and without root.
//!
//! Each layer imports only those below it. `cargo xtask tidy` enforces that.
//!
//! | layer | modules | contains |
//! |---|---|---|
//! | kernel | `fuse` | the translation of requests and replies |
//! | features | `calls`, `publish`, `delegation`, `lifecycle`, `space` | the system calls, and the loops |
//! | access | `filesystem`, `gather`, `in_use` | the locked state, requests to the servers, and reads of content |
//! | state | `state` | the tree, handles, queue, locks and delegations, without any request |
//! | content | `data` | the bytes of a file, as changes over a stored version |
//! | base | `attributes`, `error`, `options`, `report` | plain types |
//!
//! Read `filesystem.rs` first, then `state/` for what a mount remembers, `calls/` for the system calls, and `publish/`
//! for how changes reach the servers.

mod attributes;
mod error;
mod options;
mod report;

mod data;
mod state;

mod filesystem;
mod gather;
mod in_use;

mod calls;
mod delegation;
mod lifecycle;
mod publish;
mod space;

mod fuse;

#[cfg(test)]
mod fuzz;

pub use attributes::{AttributeChange, Attributes, Kind, NewEntry, Owner, Time};
pub use calls::write::Allocation;
pub use calls::write_request::{WriteRequest, WriteRoute};
pub use calls::xattrs::XattrMode;
pub use error::{Errno, Error};
pub use filesystem::{Filesystem, KernelCache};
pub use fuse::Session;
pub use options::{CACHE_DIRECTORY, Options, RECOVERY_DIRECTORY};
pub use report::{Report, Space, Statistics};
pub use state::handles::{CreatedFile, HandleId, OpenMode};
pub use state::lock_table::{Lock, LockKind};
pub use state::node::{Entry, EntryName, NodeId};
