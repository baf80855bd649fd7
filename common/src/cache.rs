//! The keys and files of disk caches. The nodes' read cache and the mount's disk cache build on them.
//!
//! Invariant (P3): a block is returned only if it matches its checksum, which also covers the file's key and the
//! block's position. Cache files are therefore never synced: the checksums detect the effects of a power cut.
//!
//! Each cache has its own file names, eviction policy and permission checks.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, UNIX_EPOCH};

use crate::checksum::block_checksum;
use crate::ids::AttemptId;
use crate::time::WallTime;
use crate::units::BLOCK_BYTES;

const CHECKSUM_BYTES: usize = 8;

/// The first 16 bytes of the BLAKE3 hash of `fields`, in key derivation mode. A cache key takes the place of the
/// attempt id in block checksums.
pub fn derive_key(context: &str, fields: &[&[u8]]) -> AttemptId {
    let mut hasher = blake3::Hasher::new_derive_key(context);
    for field in fields {
        hasher.update(field);
    }
    let mut key = [0; 16];
    hasher.finalize_xof().fill(&mut key);
    AttemptId::from_bytes(key)
}

/// The number of the block that contains `offset`.
pub const fn block_at(offset: u64) -> u32 {
    (offset / BLOCK_BYTES as u64) as u32
}

/// A file with blocks of data, and a table of their big-endian checksums. Blocks may be written in any order.
///
/// All methods block. Their offsets are relative to the data, and are multiples of [`BLOCK_BYTES`].
#[derive(Debug)]
pub struct BlockFile {
    /// The open file.
    pub file: File,
    /// The key to which the checksums are bound.
    pub key: AttemptId,
    /// Where the table begins in the file.
    pub table_offset: u64,
    /// Where the data begins in the file.
    pub data_offset: u64,
}

impl BlockFile {
    /// Writes blocks and then their checksums, so that an interrupted write leaves the blocks absent.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let table: Vec<u8> = self.compute_checksums(offset, data).flat_map(u64::to_be_bytes).collect();
        self.file.write_all_at(data, self.data_offset + offset)?;
        self.file.write_all_at(&table, self.checksum_offset(offset))
    }

    /// The stored checksums of `length` bytes. A block that was never written has the checksum 0.
    ///
    /// # Errors
    /// The operating system's error, or the file ends within the table.
    pub fn read_checksums(&self, offset: u64, length: usize) -> io::Result<Vec<u64>> {
        let mut table = vec![0; CHECKSUM_BYTES * length.div_ceil(BLOCK_BYTES)];
        self.file.read_exact_at(&mut table, self.checksum_offset(offset))?;
        Ok(table.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect())
    }

    /// Fills `data` with blocks, and verifies them against their stored `checksums`.
    ///
    /// # Errors
    /// The operating system's error, or a block is damaged or missing.
    pub fn read(&self, offset: u64, data: &mut [u8], checksums: &[u64]) -> io::Result<()> {
        self.file.read_exact_at(data, self.data_offset + offset)?;
        if self.compute_checksums(offset, data).ne(checksums.iter().copied()) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a block does not match its checksum"));
        }
        Ok(())
    }

    /// Stores the time of the last use as the modification time. A failure affects only the order of eviction after a
    /// restart.
    pub fn set_last_use(&self, time: WallTime) {
        self.file.set_modified(UNIX_EPOCH + Duration::from_millis(time.as_millis())).ok();
    }

    fn compute_checksums(&self, offset: u64, data: &[u8]) -> impl Iterator<Item = u64> {
        (block_at(offset)..).zip(data.chunks(BLOCK_BYTES)).map(|(index, block)| block_checksum(self.key, index, block))
    }

    fn checksum_offset(&self, offset: u64) -> u64 {
        self.table_offset + CHECKSUM_BYTES as u64 * u64::from(block_at(offset))
    }
}
