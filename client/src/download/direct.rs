//! Writes to a part file with direct I/O, as long as the disk keeps up.
//!
//! Filling the page cache costs as much CPU time as receiving and verifying the bytes. But a direct write waits for the
//! disk, and writing several chunks at once makes a spinning disk seek. On spinning disks and network file systems, the
//! page cache is therefore faster.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use common::disk::PAGE_BYTES;
use common::time::Clock;
use parking_lot::Mutex;

/// The target pace of direct writes. SSDs meet it with four chunks in parallel; spinning disks do not.
const TIME_PER_MIB_MAX: Duration = Duration::from_millis(20);
/// How far the writes may fall behind [`TIME_PER_MIB_MAX`] before direct I/O is disabled. The margin tolerates a single
/// stall.
const LAG_MAX: Duration = Duration::from_secs(2);
/// The minimum size of a direct write. Shorter writes are typical of a slow link, and are cheaper through the page
/// cache, which merges them.
const WRITE_BYTES_MIN: usize = 256 << 10;

pub(super) struct DirectWriter {
    /// Opened with `O_DIRECT`.
    file: File,
    clock: Clock,
    /// How far the writes are behind the target pace.
    lag: Mutex<Duration>,
}

impl DirectWriter {
    pub(super) fn new(file: File, clock: Clock) -> Self {
        Self { file, clock, lag: Mutex::default() }
    }

    /// Writes `bytes` at `offset`. Returns `false` if the caller has to write them through the page cache.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let is_aligned = offset.is_multiple_of(PAGE_BYTES as u64)
            && bytes.len().is_multiple_of(PAGE_BYTES)
            && bytes.as_ptr().addr().is_multiple_of(PAGE_BYTES);
        if !is_aligned || bytes.len() < WRITE_BYTES_MIN || *self.lag.lock() > LAG_MAX {
            return Ok(false);
        }
        let begun = self.clock.now();
        match self.file.write_all_at(bytes, offset) {
            // The file system needs another alignment.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return Ok(false),
            written => written?,
        }
        self.record(bytes.len(), self.clock.now().since(begun));
        Ok(true)
    }

    pub(super) fn disable(&self) {
        *self.lag.lock() = 2 * LAG_MAX;
    }

    fn record(&self, bytes: usize, taken: Duration) {
        let allowed = TIME_PER_MIB_MAX.mul_f64(bytes as f64 / f64::from(1 << 20));
        let mut lag = self.lag.lock();
        *lag = (*lag + taken).saturating_sub(allowed);
    }
}

#[cfg(test)]
mod tests {
    use common::disk::buffer::AlignedBuf;
    use common::time::ManualTime;

    use super::*;

    #[test]
    fn only_aligned_writes_to_a_fast_disk_are_direct() {
        let writer = DirectWriter::new(tempfile::tempfile().unwrap(), ManualTime::default().clock());
        let buffer = AlignedBuf::copied_from(&vec![7; 2 << 20]);
        let (all, mib) = (buffer.as_slice(), 1 << 20);
        for (offset, bytes) in [(1, &all[..mib]), (0, &all[..mib + 1]), (0, &all[1..=mib]), (0, &all[..PAGE_BYTES])] {
            assert!(!writer.write(offset, bytes).unwrap());
        }
        assert_eq!(writer.file.metadata().unwrap().len(), 0);
        let is_direct_after = |writes, millis| {
            (0..writes).for_each(|_| writer.record(mib, Duration::from_millis(millis)));
            writer.write(0, &all[..mib]).unwrap()
        };
        assert!(is_direct_after(1, 1500), "one stall");
        assert!(is_direct_after(1000, 10), "a solid-state disk");
        assert!(!is_direct_after(60, 60), "a spinning disk");
    }
}
