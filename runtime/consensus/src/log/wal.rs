//! Detects damage in a write-ahead log. SQLite stops its recovery at the first frame that fails its checksum and
//! ignores the rest. That is correct after a crash, when the last transaction may be torn. But if the medium damaged an
//! earlier frame, durable transactions are silently lost. ([`super::end_mark`] detects a loss at the very end.)
//!
//! A crash can be told apart from damage because every commit to `log.db` is fsynced before the next one begins
//! (`synchronous=FULL`), so a crash tears at most one transaction. The file format is described at
//! <https://www.sqlite.org/fileformat2.html#walformat>.

use std::io;
use std::path::Path;

use common::encryption::Cipher;

use crate::vfs::frames::{Checksum, FRAME_HEAD_BYTES as FRAME_HEADER, HEADER_BYTES as HEADER, read_u32};
use crate::vfs::layout::Layout;

/// The last bit of the magic number says whether checksums read big-endian words.
const MAGIC: u32 = 0x377f_0682;

/// Whether the write-ahead log at `path` lost durable transactions. Returns false if the file does not exist.
pub(crate) fn has_lost_commits(path: &Path, cipher: &Cipher) -> io::Result<bool> {
    match std::fs::read(path) {
        Ok(mut wal) => {
            Layout::Wal.decrypt(cipher, 0, &mut wal);
            Ok(lost_commits(&wal))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

pub(crate) fn lost_commits(wal: &[u8]) -> bool {
    let Some((header, frames)) = wal.split_at_checked(HEADER) else {
        return false;
    };
    let (is_big_endian, page) = (read_u32(header, 0) & 1 == 1, read_u32(header, 8) as usize);
    let salts = |bytes: &[u8], at| (read_u32(bytes, at), read_u32(bytes, at + 4));
    let current = salts(header, 16);
    let mut checksum = Checksum::default().add(header.get(..24).unwrap_or_default(), is_big_endian);
    let is_sound = read_u32(header, 0) & !1 == MAGIC && checksum == Checksum::stored_in(header);
    // SQLite syncs the header before it writes the first frame. A bad header followed by a frame with matching salts
    // therefore indicates damage, not a crash.
    if !is_sound {
        return salts(frames, 8) == current && current != (0, 0);
    }
    let mut frames = frames.chunks_exact(FRAME_HEADER + page).map(|frame| frame.split_at(FRAME_HEADER));
    let mut is_intact = |(frame, page): &(&[u8], &[u8])| {
        checksum = checksum.add_frame(frame, page, is_big_endian);
        salts(frame, 8) == current && checksum == Checksum::stored_in(frame)
    };
    let Some(damaged) = frames.find(|frame| !is_intact(frame)) else {
        return false;
    };
    // Frames from an earlier use of the file have other salts. Only the last frame of a transaction has a nonzero
    // database size.
    let is_commit = |(frame, _): &(&[u8], &[u8])| salts(frame, 8) == current && read_u32(frame, 4) != 0;
    std::iter::once(damaged).chain(frames).filter(is_commit).count() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::{Sync, open_writer};

    /// Returns a write-ahead log with several multi-page transactions, and the offset of each.
    fn sample_wal() -> (Vec<u8>, Vec<usize>) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log.db");
        let wal = path.with_extension("db-wal");
        let writer = open_writer(&path, &Cipher::NONE, Sync::Full).unwrap();
        writer.execute_batch("CREATE TABLE t (v)").unwrap();
        let mut begins = Vec::new();
        for _ in 0..8 {
            begins.push(std::fs::metadata(&wal).unwrap().len() as usize);
            writer.execute_batch("INSERT INTO t VALUES (randomblob(10000))").unwrap();
        }
        (std::fs::read(&wal).unwrap(), begins)
    }

    #[test]
    fn a_torn_end_is_a_crash_and_a_damaged_middle_is_not() {
        let (wal, begins) = sample_wal();
        assert!(!lost_commits(&wal) && !lost_commits(&[]));
        for end in (0..wal.len()).step_by(777) {
            assert!(!lost_commits(&wal[..end]), "cut at {end} of {}", wal.len());
        }
        // Skip the second-to-last transaction: if its end is damaged, that transaction looks like part of the last one.
        let &[.., last_but_one, last] = begins.as_slice() else { panic!("{begins:?}") };
        for at in (HEADER..last_but_one).chain(last..wal.len()).step_by(777) {
            let (mut flipped, mut overwritten) = (wal.clone(), wal.clone());
            flipped[at] ^= 1;
            overwritten[at..wal.len().min(at + 512)].fill(0xff);
            assert_eq!(lost_commits(&flipped), at < last, "at {at}: {begins:?}");
            assert_eq!(lost_commits(&overwritten), at < last, "overwritten at {at}: {begins:?}");
        }
    }

    #[test]
    fn a_damaged_header_hides_every_commit() {
        let (mut wal, _) = sample_wal();
        wal[24] ^= 1;
        assert!(lost_commits(&wal));
    }

    #[test]
    fn stale_frames_of_an_earlier_log_are_not_lost_commits() {
        let (mut wal, begins) = sample_wal();
        let (earlier, _) = sample_wal();
        wal.truncate(begins[3]);
        wal.extend_from_slice(&earlier[begins[3]..]);
        assert!(!lost_commits(&wal));
    }
}
