//! Records the end of the log in a file outside `log.db`, so that startup detects a log that has lost its tail.
//!
//! If a write-ahead log is truncated, or its last transaction is damaged, SQLite assumes a crash and silently discards
//! the tail. The member would then lack entries that it has acknowledged, and its vote could elect a leader that also
//! lacks them (P1).
//!
//! Invariant: the mark is never ahead of the durable log. The mark is written after the commit and before the
//! acknowledgement. It is fsynced for votes but not for appends, so that an append needs no second fsync. After a power
//! cut, the mark may therefore lag behind the log.
//!
//! The file, `log.db-end`, has four big-endian fields of 8 bytes each: the term of the vote, the term of the last
//! entry, the index of the last entry, and the `crc64` of the first three fields. If the log ends before the entry
//! recorded here, the log is damaged. If this file is missing or damaged, it is ignored.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Buf;
use common::checksum::crc64;
use common::disk::sync_file;

use crate::schema;
use crate::sqlite::with_suffix;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LogEnd {
    pub(crate) vote_term: u64,
    /// Term and index of the last entry.
    pub(crate) last: (u64, u64),
}

impl LogEnd {
    pub(crate) fn new(vote: Option<schema::Vote>, last: Option<schema::LogId>) -> Self {
        Self { vote_term: vote.map_or(0, |vote| vote.term), last: last.map_or((0, 0), |last| (last.term, last.index)) }
    }

    pub(crate) fn is_behind(self, other: Self) -> bool {
        self.vote_term < other.vote_term || self.last < other.last
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let content = [self.vote_term, self.last.0, self.last.1].map(u64::to_be_bytes).concat();
        [content.as_slice(), &crc64(&content).to_be_bytes()].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let mut number = || rest.try_get_u64().ok();
        let end = Self { vote_term: number()?, last: (number()?, number()?) };
        (end.encode() == bytes).then_some(end)
    }
}

/// The path of the end mark for the log at `log`.
pub(crate) fn path_of(log: &Path) -> PathBuf {
    with_suffix(log, "-end")
}

/// Returns a lower bound for the end of the log at `log`, or `None` if the mark is missing or damaged.
pub(crate) fn read(log: &Path) -> Option<LogEnd> {
    LogEnd::decode(&std::fs::read(path_of(log)).ok()?)
}

/// The open mark of a log.
pub(super) struct EndMark {
    file: File,
    end: LogEnd,
}

impl EndMark {
    /// Replaces the mark of the log at `log`. The log must be durable up to `end`.
    pub(super) fn create(log: &Path, end: LogEnd) -> io::Result<Self> {
        let file = File::options().write(true).create(true).truncate(false).open(path_of(log))?;
        file.set_len(end.encode().len() as u64)?;
        let mut mark = Self { file, end };
        mark.advance(end);
        Ok(mark)
    }

    /// Advances the mark after a commit. If the write fails, for example on a full disk, the mark lags behind.
    pub(super) fn advance(&mut self, to: LogEnd) {
        let has_voted = to.vote_term > self.end.vote_term;
        self.end = LogEnd { vote_term: self.end.vote_term.max(to.vote_term), last: self.end.last.max(to.last) };
        if let Err(error) = self.write(has_voted) {
            tracing::debug!(%error, "cannot record the end of the log");
        }
    }

    pub(super) const fn last_index(&self) -> u64 {
        self.end.last.1
    }

    /// Durably clears the mark's last entry. Call it before removing entries from the end of the log.
    pub(super) fn clear_last_entry(&mut self) -> io::Result<()> {
        self.end.last = (0, 0);
        // If the write fails, truncate the file instead, which needs no space.
        self.write(true).or_else(|_| self.file.set_len(0).and_then(|()| sync_file(&self.file)))
    }

    fn write(&self, syncs: bool) -> io::Result<()> {
        self.file.write_all_at(&self.end.encode(), 0)?;
        if syncs { sync_file(&self.file) } else { Ok(()) }
    }
}
