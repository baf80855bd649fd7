//! The file of one cached piece. All functions block.
//!
//! # Format
//!
//! The name is the key as 32 lowercase hexadecimal digits, followed by `.piece`. There is no header: the reader knows
//! the piece's length, the checksums cover the key, and a new format gets new keys.
//!
//! | Offset | Content |
//! |---|---|
//! | 0 | One big-endian block checksum of 8 bytes for each of up to 64 blocks. 0 means that the block is absent. |
//! | 4096 | The bytes of the piece, with holes in place of absent blocks |
//!
//! The modification time is the time of the last use if the piece was protected then, and otherwise 0.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

use bytes::Bytes;
use common::cache::BlockFile;
use common::disk::PAGE_BYTES;
use common::ids::AttemptId;
use common::time::WallTime;
use common::units::BLOCK_BYTES;

use crate::buffer::{BufferPool, FRAME_BYTES};

/// The length of the longest piece.
pub(crate) const PIECE_BYTES_MAX: u64 = 4 << 20;
/// The unit of `st_blocks`.
pub(super) const STAT_BLOCK_BYTES: u64 = 512;
const DATA_OFFSET: u64 = PAGE_BYTES as u64;
const SUFFIX: &str = ".piece";

/// Consecutive blocks of a piece. Only the last block of a piece may be short.
#[derive(Clone, Copy)]
pub(crate) struct Blocks {
    pub(crate) offset: u64,
    pub(crate) length: u32,
    /// How many of the bytes the reader has asked for.
    pub(crate) wanted_bytes: u32,
}

pub(super) fn name_of(key: AttemptId) -> String {
    format!("{:032x}{SUFFIX}", u128::from_be_bytes(key.to_bytes()))
}

pub(super) fn key_of(name: &str) -> Option<AttemptId> {
    let number = u128::from_str_radix(name.strip_suffix(SUFFIX)?, 16).ok()?;
    Some(AttemptId::from_bytes(number.to_be_bytes())).filter(|key| name_of(*key) == name)
}

pub(super) struct PieceFile(BlockFile);

impl PieceFile {
    pub(super) const fn new(file: File, key: AttemptId) -> Self {
        Self(BlockFile { file, key, table_offset: 0, data_offset: DATA_OFFSET })
    }

    /// Returns the verified blocks, or `None` if one of them is absent.
    pub(super) fn read(&self, blocks: Blocks, buffers: &BufferPool) -> io::Result<Option<Vec<Bytes>>> {
        let length = blocks.length as usize;
        let checksums = self.0.read_checksums(blocks.offset, length)?;
        if checksums.contains(&0) {
            return Ok(None);
        }
        let mut frames = Vec::new();
        for (start, checksums) in (0..length).step_by(FRAME_BYTES).zip(checksums.chunks(FRAME_BYTES / BLOCK_BYTES)) {
            let mut buffer = buffers.lease_exactly(FRAME_BYTES.min(length - start));
            self.0.read(blocks.offset + start as u64, buffer.as_mut(), checksums)?;
            frames.push(Bytes::from_owner(buffer));
        }
        Ok(Some(frames))
    }

    pub(super) fn write(&self, mut offset: u64, frames: &[Bytes]) -> io::Result<()> {
        if frames.iter().rev().skip(1).any(|frame| !frame.len().is_multiple_of(BLOCK_BYTES)) {
            return self.0.write(offset, &frames.concat());
        }
        for frame in frames {
            self.0.write(offset, frame)?;
            offset += frame.len() as u64;
        }
        Ok(())
    }

    /// The space that the file takes. Some file systems report new blocks late, so this also counts them.
    pub(super) fn disk_bytes(&self) -> io::Result<u64> {
        let metadata = self.0.file.metadata()?;
        let checksums = self.0.read_checksums(0, PIECE_BYTES_MAX as usize)?;
        let present = checksums.iter().filter(|checksum| **checksum != 0).count();
        let written = metadata.len().min(DATA_OFFSET + (present * BLOCK_BYTES) as u64);
        Ok(written.next_multiple_of(PAGE_BYTES as u64).max(metadata.blocks() * STAT_BLOCK_BYTES))
    }

    pub(super) fn set_time(&self, time: WallTime) {
        self.0.set_last_use(time);
    }
}
