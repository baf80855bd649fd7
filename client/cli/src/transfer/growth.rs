//! Lets a dry run fail as the command would, if the quotas at its destination have no room.
//!
//! Invariant: it fails only if even the net growth does not fit. The command itself can still be refused, because the
//! history may keep a replaced file, and because a directory below the destination may have a quota too.

use client::Client;
use common::path::RemotePath;

use crate::output::failure::Failure;

/// The files that a command writes, and those that it replaces or first deletes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Growth {
    added_bytes: u64,
    added_files: u64,
    freed_bytes: u64,
    freed_files: u64,
}

impl Growth {
    pub(crate) const fn add_file(&mut self, bytes: u64) {
        self.added_bytes = self.added_bytes.saturating_add(bytes);
        self.added_files += 1;
    }

    pub(crate) const fn free_file(&mut self, bytes: u64) {
        self.freed_bytes = self.freed_bytes.saturating_add(bytes);
        self.freed_files += 1;
    }

    /// Errors: `E_QUOTA`.
    pub(crate) async fn check(self, client: &Client, destination: &RemotePath) -> Result<(), Failure> {
        let bytes = self.added_bytes.saturating_sub(self.freed_bytes);
        let files = self.added_files.saturating_sub(self.freed_files);
        let checked = client.quotas().check_room(destination, bytes, files).await;
        checked.map_err(|error| Failure::from(error).at(destination.as_str()))
    }
}
