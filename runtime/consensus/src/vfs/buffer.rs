//! Collects the writes to a write-ahead log, and decides when they go to the file.

use common::encryption::Cipher;

use super::frames::FRAME_HEAD_BYTES;

/// The frame header field that holds the database size in pages. The size is nonzero if the frame ends a transaction.
const FRAME_COMMIT_AT: std::ops::Range<usize> = 4..8;
/// The buffer is written when it reaches this size. The default VFS takes at most 128 KiB in one write.
const GATHERED_BYTES_MAX: usize = 64 << 10;

pub(super) struct BufferedFrames {
    /// Unencrypted bytes that are not written yet. They end at the offset `end`.
    pub(super) bytes: Vec<u8>,
    /// The offset at which SQLite's last write ended.
    pub(super) end: i64,
    /// Whether the last frame header ends a transaction.
    commits: bool,
    pub(super) cipher: Cipher,
}

/// What to do after a write to the write-ahead log.
pub(super) enum Step {
    /// Nothing: the bytes stay in the buffer.
    Held,
    /// Write the buffer, which includes this write.
    Flush,
    /// Write the buffer, then this write on its own.
    FlushAndPass,
}

impl BufferedFrames {
    pub(super) const fn new(cipher: Cipher) -> Self {
        Self { bytes: Vec::new(), end: 0, commits: false, cipher }
    }

    pub(super) fn buffer_write(&mut self, bytes: &[u8], offset: i64) -> Step {
        let follows = offset == self.end;
        self.end = offset.saturating_add_unsigned(bytes.len() as u64);
        let is_head = bytes.len() == FRAME_HEAD_BYTES;
        if is_head {
            let pages = bytes.get(FRAME_COMMIT_AT);
            self.commits = pages.is_some_and(|pages| pages.iter().any(|byte| *byte != 0));
        }
        // The log's header is written on its own, because the first frame reads its checksum from the file.
        if !follows || offset == 0 {
            return Step::FlushAndPass;
        }
        self.bytes.extend_from_slice(bytes);
        if !is_head && (self.commits || self.bytes.len() >= GATHERED_BYTES_MAX) { Step::Flush } else { Step::Held }
    }
}
