//! Reads the change feed of a bucket.
//!
//! To keep a copy of a listing up to date, call [`Client::change_cursor`](crate::Client::change_cursor), then list, and
//! then apply every change that [`Client::watch`](crate::Client::watch) returns from that cursor.

mod change;
mod cursor;
mod watcher;

pub use change::{Cause, Change, ChangeKind};
pub use cursor::Cursor;
pub use watcher::{Batch, Watcher};
