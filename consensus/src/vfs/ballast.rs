//! The ballast: a file that keeps disk space allocated beside a member's databases. CockroachDB has one too.
//!
//! Commands that free space need some space themselves. The group refuses to add data when a disk is nearly full, but
//! another program may still fill the disk completely. If a database write then fails, the ballast is shrunk and the
//! write is repeated, so that the member keeps working and deletions are committed (P11).

use std::fs::File;
use std::io;
use std::path::Path;

/// The ballast's file name in a member's data directory.
const NAME: &str = "ballast";
/// The ballast's length is the disk reserve divided by this number.
const PART_OF_RESERVE: u64 = 16;
/// Bytes freed for one write. The amount is small, because other programs that write to the full disk take any surplus.
const RELEASED_BYTES: u64 = 1 << 20;

/// Frees a part of the ballast beside the file `database`. Returns whether there was anything to free.
pub(super) fn release(database: &Path) -> bool {
    let path = database.with_file_name(NAME);
    let shrink = || -> io::Result<u64> {
        let file = File::options().write(true).open(&path)?;
        let length = file.metadata()?.len();
        file.set_len(length.saturating_sub(RELEASED_BYTES))?;
        Ok(length)
    };
    // Without a ballast the write fails as it did before.
    let length = shrink().unwrap_or(0);
    if length > 0 {
        tracing::error!(path = %path.display(), length, "the disk is full: a write took space from the ballast");
    }
    length > 0
}

/// Restores the ballast in `directory` to its full length, if that leaves at least the reserve free.
pub(crate) fn restore(directory: &Path, free_bytes: u64, reserve_bytes: u64) -> io::Result<()> {
    let wanted = reserve_bytes / PART_OF_RESERVE;
    let path = directory.join(NAME);
    let length = std::fs::metadata(&path).map_or(0, |found| found.len());
    if length >= wanted || free_bytes.saturating_sub(reserve_bytes) < wanted - length {
        return Ok(());
    }
    let file = File::options().create(true).truncate(false).write(true).open(path)?;
    common::disk::extend(&file, wanted)
}
