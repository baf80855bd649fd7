//! Generates incompressible test files and computes digests.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use common::random::{Random, splitmix};

const BLOCK_BYTES: usize = 1 << 20;

/// Writes `bytes` random bytes from `seed` to `path` and returns their BLAKE3 digest in hex. No part of the file
/// repeats another, because equal blocks would cancel each other out in the parity of an erasure code.
///
/// # Panics
/// The file cannot be written.
pub fn write_generated(path: &Path, bytes: u64, seed: u64) -> String {
    let mut block = first_block(seed, bytes);
    let mut later_blocks = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
    let mut hasher = blake3::Hasher::new();
    let mut out = File::create(path).expect("the test file can be created");
    let mut left = bytes;
    loop {
        let part = &block[..usize::try_from(left).map_or(BLOCK_BYTES, |left| left.min(BLOCK_BYTES))];
        hasher.update(part);
        out.write_all(part).expect("the test file can be written");
        left -= part.len() as u64;
        if left == 0 {
            return hasher.finalize().to_hex().to_string();
        }
        later_blocks.fill(&mut block);
    }
}

/// The files in the fixtures of earlier releases begin with these bytes, so they must not change.
fn first_block(seed: u64, file_bytes: u64) -> Vec<u8> {
    let mut block = vec![0; file_bytes.clamp(8, BLOCK_BYTES as u64) as usize];
    Random::seeded(seed).fill(&mut block);
    block[..8].copy_from_slice(&splitmix(seed, BLOCK_BYTES as u64 / 8).to_le_bytes());
    block
}

/// Returns the BLAKE3 digest of a file in hex.
///
/// # Panics
/// The file cannot be read.
pub fn digest_of(path: &Path) -> String {
    let mut file = File::open(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let mut hasher = blake3::Hasher::new();
    let mut block = vec![0_u8; BLOCK_BYTES];
    loop {
        match file.read(&mut block).expect("the file can be read") {
            0 => return hasher.finalize().to_hex().to_string(),
            read => hasher.update(&block[..read]),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_part_of_a_generated_file_repeats() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let digest = write_generated(file.path(), 3 * BLOCK_BYTES as u64 + 64, 1);
        assert_eq!(digest, digest_of(file.path()));
        let content = std::fs::read(file.path()).unwrap();
        assert_eq!(content.chunks(64).collect::<BTreeSet<_>>().len(), 3 * BLOCK_BYTES / 64 + 1);
    }
}
