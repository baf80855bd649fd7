//! Checksums. The client, the wire protocol and the disk format use the same function. The source computes a block's
//! checksum once, and every later stage verifies it.
//!
//! In the formats, `mix(n)` is one step of SplitMix64. Arithmetic is modulo 2⁶⁴, and the long constants are in hex:
//! `z = n + 9e3779b97f4a7c15; z = (z ^ z>>30) * bf58476d1ce4e5b9; z = (z ^ z>>27) * 94d049bb133111eb; z ^ z>>31`.

use crc_fast::CrcAlgorithm::Crc64Nvme;

use crate::ids::AttemptId;
use crate::random::mix;

/// The CRC-64/NVME of `bytes` (check value of `123456789`: `ae8b14860a799888`), for records and frames.
pub fn crc64(bytes: &[u8]) -> u64 {
    crc_fast::checksum(Crc64Nvme, bytes)
}

/// Computes [`crc64`] over bytes that arrive in pieces.
pub struct Crc64(crc_fast::Digest);

impl Default for Crc64 {
    fn default() -> Self {
        Self(crc_fast::Digest::new(Crc64Nvme))
    }
}

impl Crc64 {
    /// Adds the next piece.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of all pieces so far.
    pub fn finish(&self) -> u64 {
        self.0.finalize()
    }
}

/// The checksum of one block of a chunk: its [`crc64`] XORed with a hash of the attempt id and the block's index in
/// the chunk. A block that was swapped with another or written to the wrong place therefore fails verification (P5),
/// even if its bytes are intact.
///
/// Blocks are [`crate::units::BLOCK_BYTES`] long; the last block of a chunk may be shorter. The value is part of the
/// wire and disk formats: `crc64(block) ^ mix(mix(mix(epoch) ^ sequence) ^ index)`.
pub fn block_checksum(attempt: AttemptId, block_index: u32, block: &[u8]) -> u64 {
    let leadership = mix(attempt.epoch().get());
    let place = mix(mix(leadership ^ attempt.sequence()) ^ u64::from(block_index));
    crc64(block) ^ place
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Epoch;

    #[test]
    fn values_are_frozen() {
        assert_eq!(crc64(b"123456789"), 0xae8b_1486_0a79_9888);
        let mut pieces = Crc64::default();
        pieces.update(b"1234");
        pieces.update(b"56789");
        assert_eq!(pieces.finish(), 0xae8b_1486_0a79_9888);
        let attempt = AttemptId::new(Epoch::new(7), 42);
        assert_eq!(block_checksum(attempt, 3, b"123456789"), 0xb584_5aa6_af98_a2e7);
    }

    #[test]
    fn block_checksum_depends_on_attempt_and_index() {
        let attempt = |epoch, sequence| AttemptId::new(Epoch::new(epoch), sequence);
        let block = [0_u8; 4096];
        let mut seen = std::collections::BTreeSet::new();
        for epoch in 0..10 {
            for sequence in 0..10 {
                for index in 0..10 {
                    assert!(seen.insert(block_checksum(attempt(epoch, sequence), index, &block)));
                }
            }
        }
    }
}
