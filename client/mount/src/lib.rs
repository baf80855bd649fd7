//! Presents a directory of DBFS as a POSIX file system.
//!
//! **Owns**: the table of inodes, data that is written but not yet published, the mount's lease or delegations,
//! file locks, and the FUSE session.
//!
//! **Never knows**: how servers are found or how chunks travel, which is the client library's job. Only `fuse/` knows
//! FUSE, so a [`Filesystem`] can be used without a kernel and without root.
//!
//! Each layer imports only those below it, and the owners form no cycle. `cargo xtask tidy` enforces that.
//!
//! | layer | modules | contains |
//! |---|---|---|
//! | kernel | `fuse` | the translation of requests and replies |
//! | calls | `filesystem`, `calls`, `lifecycle` | the system calls, and the start and the end of a mount |
//! | owners | `names`, `files`, `publish`, `upload`, `delegation`, `locks`, `unix_users` | one job each, own state |
//! | access | `context`, `servers`, `recovery`, `registration` | the locked state, requests, and the local disk |
//! | state | `state`, `kernel` | the tree, the handles and the queue, without any request |
//! | content | `data` | the bytes of a file, as changes over a stored version |
//! | base | `attributes`, `error`, `options`, `report`, `tasks` | plain types |
//!
//! Read `filesystem.rs` first, then `state/` for what a mount remembers, `calls/` for the system calls, and `publish/`
//! for how changes reach the servers.

mod attributes;
mod error;
mod options;
mod report;
mod tasks;

mod data;
mod kernel;
mod state;

mod context;
mod recovery;
mod registration;
mod servers;

mod delegation;
mod files;
mod locks;
mod names;
mod publish;
mod unix_users;
mod upload;

mod calls;
mod filesystem;
mod lifecycle;

mod fuse;

#[cfg(test)]
mod fuzz;

pub use attributes::{AttributeChange, Attributes, Kind, NewEntry, Owner, OwnerOverride, Time};
pub use calls::write::{Allocation, WriteRequest, WriteRoute};
pub use calls::xattrs::XattrMode;
pub use error::{Errno, Error};
pub use filesystem::Filesystem;
pub use fuse::Session;
pub use fuse::call_log::CallLog;
pub use kernel::KernelCache;
pub use locks::held::{Lock, LockKind};
pub use options::{CACHE_DIRECTORY, Options, RECOVERY_DIRECTORY};
pub use report::{Report, Space, Statistics};
pub use state::handles::{CreatedFile, HandleId, OpenMode};
pub use state::node::{Entry, EntryName, NodeId};
pub use state::reliance::SessionId;
