//! Adds the page checksums to the frames of a write-ahead log.
//!
//! Any SQLite that opens the database of a crashed member copies these pages into the main file, and deletes the log.
//! The pages must therefore be complete in the log. SQLite's checksum of a frame covers its page and all earlier
//! frames, so it is computed again. SQLite does not notice, because it verifies only checksums that it reads from the
//! file. The format is described at <https://www.sqlite.org/fileformat2.html#walformat>.

use super::{PAGE_BYTES, write_checksum};

pub(crate) const HEADER_BYTES: usize = 32;
pub(crate) const FRAME_HEAD_BYTES: usize = 24;
pub(super) const FRAME_BYTES: usize = FRAME_HEAD_BYTES + PAGE_BYTES;
/// The header of the log and the header of each frame end with a checksum of this length.
pub(super) const CHECKSUM_BYTES: usize = 8;

/// The running checksum of a write-ahead log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Checksum(u32, u32);

impl Checksum {
    /// The checksum at the end of `header`, which is that of the log or of a frame.
    pub(crate) fn stored_in(header: &[u8]) -> Self {
        let at = header.len().saturating_sub(CHECKSUM_BYTES);
        Self(read_u32(header, at), read_u32(header, at + 4))
    }

    pub(crate) const fn add(mut self, mut bytes: &[u8], is_big_endian: bool) -> Self {
        // An iterator would be several times slower in test builds.
        while let [a, b, c, d, e, f, g, h, ref rest @ ..] = *bytes {
            let mut words = (u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes([e, f, g, h]));
            if is_big_endian {
                words = (words.0.swap_bytes(), words.1.swap_bytes());
            }
            self.0 = self.0.wrapping_add(words.0).wrapping_add(self.1);
            self.1 = self.1.wrapping_add(words.1).wrapping_add(self.0);
            bytes = rest;
        }
        self
    }

    /// Adds a frame: the page number and the database size in its header, and its page.
    pub(crate) fn add_frame(self, head: &[u8], page: &[u8], is_big_endian: bool) -> Self {
        self.add(head.get(..8).unwrap_or_default(), is_big_endian).add(page, is_big_endian)
    }
}

/// The big-endian number at `at`, or 0 if `at` is out of bounds.
pub(crate) fn read_u32(bytes: &[u8], at: usize) -> u32 {
    let found = bytes.get(at..).and_then(<[u8]>::first_chunk);
    found.map_or(0, |found| u32::from_be_bytes(*found))
}

/// The offset of the checksum that the frame at the offset `frame` continues.
pub(super) const fn previous_checksum_at(frame: u64) -> u64 {
    let end = if frame == HEADER_BYTES as u64 { frame } else { frame - PAGE_BYTES as u64 };
    end - CHECKSUM_BYTES as u64
}

/// Writes both checksums of each whole frame in `frames`. `checksum` is the one that the first frame continues.
pub(super) fn write_checksums(frames: &mut [u8], mut checksum: Checksum) {
    for frame in frames.as_chunks_mut::<FRAME_BYTES>().0 {
        let (head, page) = frame.split_at_mut(FRAME_HEAD_BYTES);
        write_checksum(page, u64::from(read_u32(head, 0).saturating_sub(1)) * PAGE_BYTES as u64);
        // SQLite starts a log in the byte order of its machine.
        checksum = checksum.add_frame(head, page, cfg!(target_endian = "big"));
        let stored = (u64::from(checksum.0) << 32) | u64::from(checksum.1);
        head.split_at_mut(FRAME_HEAD_BYTES - CHECKSUM_BYTES).1.copy_from_slice(&stored.to_be_bytes());
    }
}
