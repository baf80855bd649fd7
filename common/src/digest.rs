//! Computes the digests of all chunks and of the file in one BLAKE3 pass. A chunk's digest is the chaining value of
//! its subtree. The chaining values of all chunks combine into the file's digest, which equals the output of `b3sum`.
//!
//! BLAKE3 is a binary tree over 1 KiB leaves, and the length of every left subtree is a power of two. The chunk length
//! is also a power of two, so each chunk forms its own subtree (BLAKE3 paper, section 2.1; `blake3::hazmat`). A chunk's
//! digest ([`ChunkHasher::finish`]) therefore depends on its offset in the file. For the digest of a file, use
//! [`empty`] if it has no chunks, [`ChunkHasher::finish_single`] if it has one, and [`combine`] if it has several.
//!
//! Each chunk is hashed once, and chunks can be hashed in any order.
//!
//! Rejected alternatives: a hash of chunk hashes matches no standard tool. SHA-256 is slower.

use blake3::hazmat::{HasherExt, Mode, merge_subtrees_non_root, merge_subtrees_root};

use crate::ids::Digest;

/// Hashes one chunk.
#[derive(Clone, Debug)]
pub struct ChunkHasher {
    hasher: blake3::Hasher,
}

impl ChunkHasher {
    /// Hashes the chunk that begins `offset` bytes into the file; `offset` must be a multiple of the chunk length.
    pub fn new(offset: u64) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.set_input_offset(offset);
        Self { hasher }
    }

    /// Adds the next bytes of the chunk.
    pub fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    /// The chunk's digest, as stored in receipts and manifests. The chunk must not be empty.
    pub fn finish(&self) -> Digest {
        Digest::new(self.hasher.finalize_non_root())
    }

    /// The digest of a file that consists of this chunk alone.
    pub fn finish_single(&self) -> Digest {
        Digest::new(*self.hasher.finalize().as_bytes())
    }
}

/// The digest of an empty file.
pub fn empty() -> Digest {
    Digest::new(*blake3::hash(b"").as_bytes())
}

/// Combines the digests of a file's chunks, in order, into the file's digest. All chunks except the last must have the
/// same power-of-two length. Returns `None` if there are fewer than two chunks. For a file of one chunk, use
/// [`ChunkHasher::finish_single`].
pub fn combine(chunks: &[Digest]) -> Option<Digest> {
    let split = split_point(chunks.len())?;
    let (left, right) = chunks.split_at_checked(split)?;
    let root = merge_subtrees_root(&subtree(left)?, &subtree(right)?, Mode::Hash);
    Some(Digest::new(*root.as_bytes()))
}

fn subtree(chunks: &[Digest]) -> Option<[u8; 32]> {
    if let [only] = chunks {
        return Some(*only.bytes());
    }
    let (left, right) = chunks.split_at_checked(split_point(chunks.len())?)?;
    Some(merge_subtrees_non_root(&subtree(left)?, &subtree(right)?, Mode::Hash))
}

/// The largest power of two below `count`, or `None` if `count` is less than 2.
fn split_point(count: usize) -> Option<usize> {
    (count >= 2).then(|| count.next_power_of_two() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_make_the_digest_of_the_file() {
        const CHUNK: usize = 4096;
        for length in [CHUNK + 1, 2 * CHUNK, 3 * CHUNK - 1, 5 * CHUNK, 8 * CHUNK, 9 * CHUNK + 77] {
            let file: Vec<u8> = (0..length).map(|at| (at * 31 % 251) as u8).collect();
            let chunks: Vec<Digest> = file
                .chunks(CHUNK)
                .enumerate()
                .map(|(index, bytes)| {
                    let mut hasher = ChunkHasher::new((index * CHUNK) as u64);
                    hasher.update(bytes);
                    hasher.finish()
                })
                .collect();
            let whole = Digest::new(*blake3::hash(&file).as_bytes());
            assert_eq!(combine(&chunks), Some(whole), "length {length}");
        }
    }

    #[test]
    fn single_chunk_yields_the_file_digest() {
        for bytes in [&b"x"[..], &[7; 4096]] {
            let mut hasher = ChunkHasher::new(0);
            hasher.update(bytes);
            assert_eq!(hasher.finish_single(), Digest::new(*blake3::hash(bytes).as_bytes()));
        }
        assert_eq!(combine(&[]), None);
        assert_eq!(ChunkHasher::new(0).finish_single(), empty());
    }
}
