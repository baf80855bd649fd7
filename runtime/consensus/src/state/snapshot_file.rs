//! The snapshot data that is exchanged with openraft, outgoing or received.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::sqlite::failure;
use crate::state::outgoing::OutgoingSnapshot;
use crate::state::snapshot::TemporaryFile;

pub(crate) enum SnapshotFile {
    /// The snapshot of a state machine to which nothing was applied.
    Nothing,
    /// To be sent: a read transaction pins the state machine at the snapshot's position. The database is copied when
    /// the first transfer starts.
    Outgoing(Arc<OutgoingSnapshot>),
    /// Received: complete, verified and synced, ready to be installed.
    Received(TemporaryFile),
}

impl SnapshotFile {
    /// Returns the file to install, complete and synced. It must be on the same file system as `directory`.
    pub(crate) fn into_file(self, directory: &Path) -> io::Result<TemporaryFile> {
        match self {
            SnapshotFile::Received(file) => Ok(file),
            SnapshotFile::Outgoing(outgoing) => {
                let file = outgoing.take_pinned()?.copy_to(directory)?;
                common::disk::sync_file(&std::fs::File::open(file.path())?)?;
                Ok(file)
            }
            SnapshotFile::Nothing => Err(failure("the snapshot is empty")),
        }
    }
}
