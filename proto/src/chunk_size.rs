//! Chooses the chunk size of a file. Small chunks make updates cheap, and large chunks save metadata.

use common::units::CHUNK_BYTES_MAX;

use crate::CHUNKS_PER_VERSION_MAX;

/// If an update would need more chunks than this, it uses a larger chunk size. The limit per version is much higher.
const KEPT_CHUNKS_MAX: u64 = CHUNKS_PER_VERSION_MAX as u64 / 4;
/// The chunk size of a file whose final size is unknown.
const GROWING_CHUNK_BYTES: u64 = 8 << 20;

/// The chunk size for a new file of `size` bytes. The chunk size and the number of chunks both grow with the square
/// root of the file size. For example, 1 GiB gives 128 chunks of 8 MiB.
pub fn for_new_file(size: u64, smallest: u64) -> u64 {
    let exponent = (size.max(1).ilog2() + 16) / 2;
    (1_u64 << exponent).max(smallest).min(CHUNK_BYTES_MAX)
}

/// The chunk size for a file that has reached `size_min` bytes and may still grow; `None` for the configured maximum.
pub fn for_growing_file(size_min: u64) -> Option<u64> {
    (size_min.div_ceil(GROWING_CHUNK_BYTES) <= u64::from(CHUNKS_PER_VERSION_MAX / 2)).then_some(GROWING_CHUNK_BYTES)
}

/// The chunk size of the base, the version that an update to `size` bytes replaces, if the update should use it. A base
/// with only one chunk is ignored, because any change replaces that chunk.
pub fn of_base(size: u64, base_chunk_bytes: u64, base_chunks: usize) -> Option<u64> {
    (base_chunks > 1 && size.div_ceil(base_chunk_bytes) <= KEPT_CHUNKS_MAX).then_some(base_chunk_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn chunk_size_grows_with_the_file_size() {
        let sizes = [0, 64 * MIB - 1, 64 * MIB, 1 << 30, (4 << 30) - 1, 64 << 30, u64::MAX];
        assert_eq!(sizes.map(|size| for_new_file(size, MIB) / MIB), [1, 1, 2, 8, 8, 64, 64]);
        assert_eq!(for_new_file(MIB, 16 * MIB), 16 * MIB);
    }

    #[test]
    fn update_changes_the_chunk_size_before_the_file_has_too_many_chunks() {
        assert_eq!(of_base(16 << 30, MIB, 2), Some(MIB));
        assert_eq!(of_base((16 << 30) + 1, MIB, 2), None);
        assert_eq!(of_base(40 * MIB, 64 * MIB, 1), None);
    }
}
