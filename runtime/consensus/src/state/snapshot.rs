//! A snapshot is a copy of the state machine's file at one log position. Members send snapshots to each other.
//!
//! A snapshot is sent in resumable parts with its length and BLAKE3 digest (`raft.proto`). The receiver verifies and
//! syncs it, renames it to `state-(N+1).db`, and then replaces `state.current`. Snapshots are sent decrypted, and their
//! digests cover the decrypted content.

use std::io;
use std::path::{Path, PathBuf};

use common::encryption::Cipher;
use common::ids::Digest;
use common::random::Random;
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

use crate::engine::{self, SnapshotMeta};
use crate::sqlite::{self, failure, with_suffix};
use crate::state::files::{Files, remove_if_exists};
use crate::state::tables;
use crate::vfs::layout::PAGES;

/// Pages copied per step.
const BACKUP_PAGES: i32 = 4096;
/// Bytes hashed per read.
const HASHED_BYTES: u64 = 256 << 10;

pub(crate) struct PinnedState {
    pub(super) connection: Connection,
    directory: PathBuf,
    cipher: Cipher,
    /// Bytes of disk space that a copy must leave free.
    reserve_bytes: u64,
}

/// A temporary file, removed when this is dropped.
pub(crate) struct TemporaryFile(PathBuf);

impl TemporaryFile {
    pub(crate) fn new(directory: &Path, prefix: &str) -> Self {
        let name = format!("{prefix}-{:016x}", Random::system().number());
        Self(directory.join(name))
    }

    pub(crate) const fn at(path: PathBuf) -> Self {
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        for path in [self.0.clone(), with_suffix(&self.0, "-wal"), with_suffix(&self.0, "-shm")] {
            // If this fails, the next start removes the file.
            let _ = remove_if_exists(&path);
        }
    }
}

/// Pins the current state of the state machine; `None` if nothing was applied yet.
pub(crate) fn pin(files: &Files, reserve_bytes: u64) -> io::Result<Option<(SnapshotMeta, PinnedState)>> {
    let connection = sqlite::open_reader(&files.current(), files.cipher())?;
    // The read transaction lives as long as the connection, so the position does not change during the copy.
    connection.execute_batch("BEGIN").map_err(failure)?;
    let loaded = tables::load(&connection)?;
    let Some((position, membership)) = loaded.filter(|(position, _)| position.applied.is_some()) else {
        return Ok(None);
    };
    let meta = SnapshotMeta {
        last_log_id: position.applied.map(engine::log_id),
        last_membership: engine::stored_membership(&membership)?,
    };
    let pinned = PinnedState {
        connection,
        directory: files.directory().to_owned(),
        cipher: files.cipher().clone(),
        reserve_bytes,
    };
    Ok(Some((meta, pinned)))
}

/// A copy of a pinned state machine, with its length and digest.
pub(crate) struct SnapshotCopy {
    pub(crate) file: TemporaryFile,
    pub(crate) length: u64,
    pub(crate) digest: Digest,
}

impl PinnedState {
    /// Copies the file and computes its digest. Blocks the thread while it reads and writes the whole file.
    pub(crate) fn copy(self) -> io::Result<SnapshotCopy> {
        let pages: u64 = self
            .connection
            .query_row("SELECT page_count * page_size FROM pragma_page_count(), pragma_page_size()", [], |row| {
                row.get::<_, i64>(0).map(i64::cast_unsigned)
            })
            .map_err(failure)?;
        check_space(&self.directory, pages, self.reserve_bytes)?;
        let file = self.copy_to(&self.directory)?;
        let (length, digest) = digest_of(file.path(), &self.cipher)?;
        Ok(SnapshotCopy { file, length, digest })
    }

    pub(super) fn copy_to(&self, directory: &Path) -> io::Result<TemporaryFile> {
        let file = TemporaryFile::new(directory, "outgoing");
        let mut target = sqlite::open_copy(file.path(), &self.cipher)?;
        {
            let backup = Backup::new(&self.connection, &mut target).map_err(failure)?;
            loop {
                match backup.step(BACKUP_PAGES).map_err(failure)? {
                    StepResult::More => {}
                    StepResult::Done => break,
                    // `Locked` and `Busy` cannot occur: no other connection has the copy open, and the source is
                    // pinned.
                    other => return Err(failure(format!("the copy stopped: {other:?}"))),
                }
            }
        }
        Ok(file)
    }
}

/// Fails if `directory` has no room for `bytes` in addition to the reserve.
pub(crate) fn check_space(directory: &Path, bytes: u64, reserve_bytes: u64) -> io::Result<()> {
    let free = common::disk::space_at(directory)?.available.get();
    if free < bytes.saturating_add(reserve_bytes) {
        let text = format!("a snapshot needs {bytes} bytes plus the reserve of {reserve_bytes}, but {free} are free");
        return Err(io::Error::new(io::ErrorKind::StorageFull, text));
    }
    Ok(())
}

/// The length and the digest of a snapshot's decrypted content.
pub(crate) fn digest_of(path: &Path, cipher: &Cipher) -> io::Result<(u64, Digest)> {
    let (file, mut hasher) = (std::fs::File::open(path)?, blake3::Hasher::new());
    let length = file.metadata()?.len();
    while hasher.count() < length {
        let offset = hasher.count();
        hasher.update(&cipher.read_at(PAGES, &file, offset, (length - offset).min(HASHED_BYTES) as usize)?);
    }
    Ok((hasher.count(), Digest::new(*hasher.finalize().as_bytes())))
}
