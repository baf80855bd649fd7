//! Checksums of a run of blocks. The source computes them once; every hop verifies them (P3).

use std::sync::LazyLock;

use common::checksum::{block_checksum, crc64};
use common::ids::AttemptId;
use common::units::BLOCK_BYTES;

/// A block does not match its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("block {0} does not match its checksum")]
pub struct CorruptBlock(
    /// Its number in the chunk, from 0.
    pub u32,
);

/// How many blocks `length` bytes fill; the last block may be short.
pub const fn count(length: usize) -> usize {
    length.div_ceil(BLOCK_BYTES)
}

static ZERO_BLOCK: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// Whether `bytes` are all zeros. Stops at the first other byte.
pub fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK_BYTES).all(|block| ZERO_BLOCK.starts_with(block))
}

/// The checksum that block `index` of `attempt` has if it is a whole block of zeros.
pub fn checksum_of_zeros(attempt: AttemptId, index: u32) -> u64 {
    // The position enters a checksum by XOR, so the content needs to be read only once.
    static CONTENT: LazyLock<u64> = LazyLock::new(|| crc64(&ZERO_BLOCK) ^ crc64(&[]));
    block_checksum(attempt, index, &[]) ^ *CONTENT
}

/// The checksums of `data`, which begins with block `first_block` of `attempt`.
pub fn checksums(attempt: AttemptId, first_block: u32, data: &[u8]) -> Vec<u64> {
    (first_block..).zip(data.chunks(BLOCK_BYTES)).map(|(index, block)| block_checksum(attempt, index, block)).collect()
}

/// Verifies `data`, which begins with block `first_block` of `attempt`.
///
/// # Errors
/// The first block that does not match its checksum. A missing checksum counts as a mismatch.
pub fn verify(attempt: AttemptId, first_block: u32, data: &[u8], checksums: &[u64]) -> Result<(), CorruptBlock> {
    let mut expected = checksums.iter();
    for (index, block) in (first_block..).zip(data.chunks(BLOCK_BYTES)) {
        if expected.next() != Some(&block_checksum(attempt, index, block)) {
            return Err(CorruptBlock(index));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Epoch;

    #[test]
    fn a_changed_swapped_or_missing_block_is_named() {
        let attempt = AttemptId::new(Epoch::new(1), 2);
        let mut data: Vec<u8> = (0..3 * BLOCK_BYTES - 9).map(|at| (at / 7) as u8).collect();
        let mut sums = checksums(attempt, 5, &data);
        assert_eq!(sums.len(), count(data.len()));
        assert_eq!(verify(attempt, 5, &data, &sums), Ok(()));
        assert_eq!(verify(attempt, 6, &data, &sums), Err(CorruptBlock(6)));
        assert_eq!(verify(attempt, 5, &data, &sums[..2]), Err(CorruptBlock(7)));
        data[BLOCK_BYTES] ^= 1;
        assert_eq!(verify(attempt, 5, &data, &sums), Err(CorruptBlock(6)));
        data[BLOCK_BYTES] ^= 1;
        sums.swap(0, 1);
        assert_eq!(verify(attempt, 5, &data, &sums), Err(CorruptBlock(5)));
    }
}
