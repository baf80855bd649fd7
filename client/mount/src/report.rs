//! What a mount tells its user.

use std::path::PathBuf;

use client::disk_cache::DiskCacheStatistics;
use serde::{Deserialize, Serialize};

/// The changes that a mount accepted but could not publish. The default value means that nothing was lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Why the mount stopped serving calls, or could not publish its last changes.
    pub failure: Option<String>,
    /// Whether that failure is the loss of the lease.
    pub has_lost_lease: bool,
    /// The number of files that were not published.
    pub unsaved_files: u64,
    /// The directory that has copies of those files, under their paths in DBFS.
    pub recovery_directory: Option<PathBuf>,
}

/// The state of a mount, for metrics. The counts begin when the mount starts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Statistics {
    /// Calls from the kernel.
    pub calls: u64,
    /// Calls that ended with `EIO` because the servers did not answer in time.
    pub timeouts: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// The content that was sent to the servers.
    pub uploaded_bytes: u64,
    /// Uploads that left a failed cluster.
    pub failovers: u64,
    pub patches: u64,
    /// Patches that the supernodes could not hold.
    pub refused_patches: u64,
    /// Stores of files that were still growing.
    pub interim_stores: u64,
    /// Stores that were combined with the changes of other clients.
    pub merges: u64,
    pub conflicts: u64,
    pub unsaved_files: u64,
    /// Unpublished data in memory.
    pub memory_bytes: u64,
    /// Unpublished data in the staging file.
    pub staging_bytes: u64,
    pub cache: DiskCacheStatistics,
    pub queued_changes: u64,
    /// Queued changes of names that the supernodes refused.
    pub refused_changes: u64,
    /// The delegations that the mount holds now.
    pub delegations: u64,
    pub recalls: u64,
    /// Delegations that expired or were ended without a recall.
    pub lost_delegations: u64,
    pub inodes: u64,
    pub open_files: u64,
    /// Whether all calls fail, for example because the lease was lost.
    pub has_failed: bool,
}

/// The answer to `statfs`.
pub type Space = proto::mounts::v1::Space;

/// `text` as the supernodes accept it in the description of a mount.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}
