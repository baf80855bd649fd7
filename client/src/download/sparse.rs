//! Creates holes in part files. The servers store zeros like any other bytes, so a download turns every page of zeros
//! into a hole.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use common::disk::PAGE_BYTES;
use rustix::fs::{FallocateFlags, SeekFrom};
use rustix::io::Errno;

use crate::buffer::FRAME_BYTES;

static ZERO_PAGE: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// Consecutive pages of a file that are either all zero or all hold data.
pub(super) struct Run<'a> {
    pub(super) offset: u64,
    pub(super) bytes: &'a [u8],
    pub(super) is_zero: bool,
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE_BYTES).all(|page| ZERO_PAGE.starts_with(page))
}

/// Splits `rest`, the bytes to be written at `offset`, into runs. Runs are split only at the file's page boundaries.
pub(super) fn runs(mut offset: u64, mut rest: &[u8]) -> impl Iterator<Item = Run<'_>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let in_page = usize::try_from(offset % PAGE_BYTES as u64).unwrap_or(0);
        let (first, others) = rest.split_at(rest.len().min(PAGE_BYTES - in_page));
        let starts_zero = is_zero(first);
        let alike = others.chunks(PAGE_BYTES).take_while(|page| is_zero(page) == starts_zero);
        let (bytes, after) = rest.split_at(first.len() + alike.map(<[u8]>::len).sum::<usize>());
        let run = Run { offset, bytes, is_zero: starts_zero };
        offset += bytes.len() as u64;
        rest = after;
        Some(run)
    })
}

/// Whether the range holds no written data. False if the file system cannot tell.
pub(super) fn is_hole(file: &File, offset: u64, length: u64) -> bool {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Ok(data) => data >= offset.saturating_add(length),
        Err(errno) => errno == Errno::NXIO,
    }
}

/// Frees the blocks of the range, which then reads as zeros. Returns false if the file system cannot do that.
pub(super) fn punch_hole(file: &File, offset: u64, length: u64) -> bool {
    rustix::fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length).is_ok()
}

/// Makes the range read as zeros. Leaving the range unwritten would not be enough: it may be preallocated, or hold the
/// bytes of an earlier version or of a corrupt copy.
pub(super) fn clear(file: &File, offset: u64, length: u64) -> io::Result<()> {
    if punch_hole(file, offset, length) { Ok(()) } else { overwrite_data(file, offset, length) }
}

/// Writes zeros over the pages of the range that hold data, so that existing holes remain.
fn overwrite_data(file: &File, offset: u64, length: u64) -> io::Result<()> {
    let end = offset + length;
    for at in (offset..end).step_by(FRAME_BYTES) {
        let mut found = vec![0; usize::try_from(end - at).unwrap_or(FRAME_BYTES).min(FRAME_BYTES)];
        file.read_exact_at(&mut found, at)?;
        for run in runs(at, &found).filter(|run| !run.is_zero) {
            file.write_all_at(&vec![0; run.bytes.len()], run.offset)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_end_at_page_boundaries_of_the_file() {
        let mut bytes = vec![0_u8; 5 * PAGE_BYTES];
        bytes[2 * PAGE_BYTES] = 1;
        let found: Vec<_> = runs(10, &bytes).map(|run| (run.offset, run.bytes.len(), run.is_zero)).collect();
        assert_eq!(found, [(10, 8182, true), (8192, 4096, false), (12_288, 8202, true)]);
        assert_eq!(runs(0, &[]).count(), 0);
    }

    #[test]
    fn old_data_is_cleared_without_hole_punching() {
        let file = tempfile::tempfile().unwrap();
        let mut expected = vec![7_u8; 2 * FRAME_BYTES];
        file.write_all_at(&expected, 0).unwrap();
        overwrite_data(&file, 5, FRAME_BYTES as u64 + 9).unwrap();
        expected[5..FRAME_BYTES + 14].fill(0);
        let mut found = vec![1_u8; expected.len()];
        file.read_exact_at(&mut found, 0).unwrap();
        assert!(found == expected);
    }
}
