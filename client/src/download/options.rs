//! The options and the report of a download.

use std::path::PathBuf;

use common::ids::VersionId;
use common::shutdown::Shutdown;
use common::units::ByteCount;
use serde::Serialize;

use super::ByteRange;
use crate::error::BadCopy;
use crate::model::Entry;
use crate::progress::Progress;

/// The options of a download. The default reads the whole current version.
#[derive(Clone, Debug, Default)]
pub struct DownloadOptions {
    /// The bytes to read; `None` for all.
    pub range: Option<ByteRange>,
    /// The version to read; `None` for the current one.
    pub version: Option<VersionId>,
    /// Whether to reuse the temporary part file of an interrupted download, and to keep the part file if this download
    /// is interrupted. If false, an old part file is deleted. Applies only if the target is a file.
    pub resume: bool,
    /// Whether to store the readable data next to the target if a block cannot be read from any copy. Applies only if
    /// the target is a file. See [`DamagedFile`].
    pub skip_damaged: bool,
    /// The counters that the download updates.
    pub progress: Progress,
    /// When this signal fires, the download stops with [`crate::Error::Interrupted`].
    pub shutdown: Shutdown,
}

/// A file with unreadable ranges, stored because of [`DownloadOptions::skip_damaged`]. It never gets the target's name,
/// so that it cannot be mistaken for the complete file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedFile {
    /// The local path: `TARGET.damaged`.
    pub stored: PathBuf,
    /// The missing ranges, in order. They are filled with zeros.
    pub missing: Vec<MissingRange>,
}

/// An inclusive range of bytes of a remote file that could not be read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct MissingRange {
    /// The offset of the first byte in the file.
    pub first: u64,
    /// The offset of the last byte in the file.
    pub last: u64,
}

/// The result of a download.
#[derive(Clone, PartialEq, Debug)]
pub struct DownloadReport {
    /// The version that was read: path, size, digest.
    pub entry: Entry,
    /// The number of delivered bytes: the file's size, or the length of the range.
    pub delivered: ByteCount,
    /// The number of delivered bytes that came from the part file of an earlier attempt.
    pub resumed: ByteCount,
    /// Whether the whole content was read and has the version's digest. A range is verified only block by block,
    /// and so is a version that [has patches](Entry::has_patches) or is superseded during the download.
    pub digest_verified: bool,
    /// Copies that were corrupt or unreachable. Other copies served instead.
    pub bad: Vec<BadCopy>,
    /// Set if parts of the file are missing. The target itself is not written in that case.
    pub damaged: Option<DamagedFile>,
}
