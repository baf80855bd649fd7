//! Detects whether a local file was replaced or changed.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;

/// The identity, length and modification time of a file. Saved with the state of an interrupted upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct SourceStamp {
    /// In bytes.
    pub size: u64,
    /// The modification time in seconds and nanoseconds.
    pub modified: (i64, i64),
    /// The inode number.
    pub inode: u64,
    /// The device number of the file system.
    pub device: u64,
}

impl SourceStamp {
    fn of(metadata: &Metadata) -> Self {
        Self {
            size: metadata.size(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            inode: metadata.ino(),
            device: metadata.dev(),
        }
    }
}

/// The state of an open file: its stamp and its ctime. The ctime also reveals changes to the mode and links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileState {
    pub(crate) stamp: SourceStamp,
    changed: (i64, i64),
}

/// How an open file changed since the last check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// The file is unchanged.
    None,
    /// The mode, links or name changed. A content change also looks like this if the modification time was set back.
    Touched,
    /// The file is longer. Its earlier bytes may be unchanged.
    Grown,
    /// The length or the modification time shows that the content changed.
    Content,
}

impl FileState {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self { stamp: SourceStamp::of(metadata), changed: (metadata.ctime(), metadata.ctime_nsec()) }
    }

    /// Compares `self` with the `later` state.
    pub(crate) fn change_to(&self, later: &Self) -> Change {
        if later.stamp.size > self.stamp.size {
            Change::Grown
        } else if later.stamp.size != self.stamp.size || later.stamp.modified != self.stamp.modified {
            Change::Content
        } else if later.changed != self.changed {
            Change::Touched
        } else {
            Change::None
        }
    }
}
