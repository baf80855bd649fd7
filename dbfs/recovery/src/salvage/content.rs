//! Assembles a file from the replicas of its chunks, taking each block from any replica in which it is intact, or
//! else from fragments or from a tier.
//!
//! Invariant (P3): a [`Reader`] reports the end of the file only if all its bytes match the file's digest.
//!
//! No manifest is used. If the write attempts of a chunk differ, for example because the source grew during the upload,
//! the file's digest identifies the right one.

use std::collections::{BTreeMap, VecDeque};

use chunkstore::offline::SegmentFile;
use cli::output::failure::Failure;
use common::digest::combine;
use common::ids::Digest;
use common::shutdown::Shutdown;
use common::units::BLOCK_BYTES;

use super::chunks::Replica;
use super::fragments::Fragments;
use super::report::damaged;
use super::tier_reader::TierReader;

/// A chunk has several variants if its write attempts stored different bytes. Choosing one variant for each chunk gives
/// a combination. At most `COMBINATIONS_MAX` combinations are considered, and at most `TRIALS_MAX` of them are read.
const COMBINATIONS_MAX: usize = 4096;
const TRIALS_MAX: usize = 8;

/// The metadata and data found for a version with its own content. Copies and multipart uploads are not such versions.
#[derive(Clone)]
pub(super) struct Content {
    pub(super) size: u64,
    pub(super) digest: Digest,
    pub(super) inline: Option<Vec<u8>>,
    pub(super) replicas: Vec<Replica>,
}

/// The replicas and fragments of the same bytes.
#[derive(Clone)]
struct Chunk {
    length: u64,
    /// `None` if no trailer is intact. The length is then an upper bound, and blocks have no checksums.
    digest: Option<Digest>,
    replicas: Vec<Replica>,
}

impl Chunk {
    /// Whether `length` may include the padding of fragments, because all their labels are lost.
    fn is_padded(&self) -> bool {
        self.replicas.iter().all(|replica| replica.fragment().is_some() && !replica.states_length())
    }
}

/// Returns the distinct contents that were written for each chunk index. Contents with a digest come first.
fn variants(replicas: &[Replica]) -> BTreeMap<u32, Vec<Chunk>> {
    let mut all: BTreeMap<u32, Vec<Chunk>> = BTreeMap::new();
    let (complete, others): (Vec<_>, Vec<_>) = replicas.iter().partition(|replica| replica.record.digest.is_some());
    for replica in complete.into_iter().chain(others) {
        let record = &replica.record;
        let known = all.entry(record.index).or_default();
        let same = known.iter_mut().find(|chunk| match (record.digest, replica.fragment()) {
            (Some(_), _) => chunk.digest == record.digest,
            (None, Some(own)) => chunk.replicas.iter().filter_map(Replica::fragment).any(|it| it.chunk == own.chunk),
            (None, None) => {
                chunk.digest.is_some() && chunk.replicas.iter().any(|it| it.record.attempt == record.attempt)
            }
        });
        let length = replica.chunk_bytes();
        match same {
            Some(chunk) => {
                chunk.length = if replica.states_length() { length } else { chunk.length };
                chunk.replicas.push(replica.clone());
            }
            None => known.push(Chunk { length, digest: record.digest, replicas: vec![replica.clone()] }),
        }
    }
    all
}

impl Content {
    /// Describes a file whose metadata is lost. Such a file counts as verified by its block checksums only if its last
    /// chunk is short, because a chunk of full length may have been followed by chunks that are now missing.
    pub(super) fn from_records(replicas: Vec<Replica>, shutdown: &Shutdown) -> Result<Self, Failure> {
        let unverifiable = || damaged("its metadata is lost, and its chunks do not show that it is complete");
        let mut chunks = VecDeque::new();
        for (expected, (index, mut found)) in (0..).zip(variants(&replicas)) {
            found.retain(|chunk| chunk.digest.is_some());
            chunks.push_back(found.pop().filter(|_| index == expected && found.is_empty()).ok_or_else(unverifiable)?);
        }
        let (first, last) = chunks.front().zip(chunks.back()).ok_or_else(unverifiable)?;
        let is_full = last.length.is_power_of_two() && last.length >= first.length.max(BLOCK_BYTES as u64);
        if is_full || chunks.iter().any(Chunk::is_padded) {
            return Err(unverifiable());
        }
        let size = chunks.iter().map(|chunk| chunk.length).sum();
        let digest = Reader { chunks, shutdown: shutdown.clone(), ..Reader::default() }.verify()?;
        Ok(Self { size, digest, inline: None, replicas })
    }

    pub(super) fn open(&self, shutdown: &Shutdown) -> Result<Reader, Failure> {
        let reader =
            |chunks| Reader { chunks, expected: Some(self.digest), shutdown: shutdown.clone(), ..Reader::default() };
        if self.inline.is_some() {
            return Ok(Reader { inline: self.inline.clone(), ..reader(VecDeque::new()) });
        }
        let variants = variants(&self.replicas);
        let count = variants.values().map(Vec::len).fold(1, usize::saturating_mul).min(COMBINATIONS_MAX);
        let mut candidates =
            (0..count).filter_map(|number| self.combination(&variants, number).ok()).take(TRIALS_MAX).peekable();
        while let Some(chunks) = candidates.next() {
            if candidates.peek().is_none() || reader(chunks.clone()).verify().is_ok() {
                return Ok(reader(chunks));
            }
        }
        self.combination(&variants, 0).map(reader)
    }

    /// Chooses one variant of each chunk, by treating `number` as a mixed-radix number with one digit per chunk. Fails
    /// if a chunk is missing or the chunks do not match the file's digest.
    fn combination(&self, variants: &BTreeMap<u32, Vec<Chunk>>, mut number: usize) -> Result<VecDeque<Chunk>, Failure> {
        let (mut chunks, mut left, mut index) = (VecDeque::new(), self.size, 0);
        while left > 0 {
            let missing = || damaged(format!("chunk {index} is on none of the disks"));
            let choices = variants.get(&index).ok_or_else(missing)?;
            let mut chunk = choices.get(number % choices.len()).ok_or_else(missing)?.clone();
            // The length of every chunk but the last is a power of two.
            if chunk.is_padded() && chunk.length < left {
                chunk.length = 1 << chunk.length.max(1).ilog2();
            }
            chunk.length = chunk.length.min(left);
            (number, left, index) = (number / choices.len(), left - chunk.length, index + 1);
            chunks.push_back(chunk);
        }
        let digests: Option<Vec<Digest>> = chunks.iter().map(|chunk| chunk.digest).collect();
        match digests.as_deref().and_then(combine) {
            Some(digest) if digest != self.digest => Err(damaged("its chunks do not match its digest")),
            _ => Ok(chunks),
        }
    }
}

#[derive(Default)]
pub(super) struct Reader {
    inline: Option<Vec<u8>>,
    /// The chunks that are not completely read yet.
    chunks: VecDeque<Chunk>,
    /// The open segments that hold the first chunk in `chunks`. `block` is the next block of that chunk.
    files: Vec<(SegmentFile, Replica)>,
    block: u32,
    tier: TierReader,
    hasher: Box<blake3::Hasher>,
    expected: Option<Digest>,
    shutdown: Shutdown,
}

impl Reader {
    /// Returns the next bytes, or `None` at the end of a verified file.
    pub(super) fn read(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        if self.shutdown.is_triggered() {
            return Err(Failure::interrupted());
        }
        let bytes = if self.inline.is_some() { self.inline.take() } else { self.read_block()? };
        if let Some(bytes) = &bytes {
            self.hasher.update(bytes);
        } else if self.expected.is_some_and(|expected| expected != self.digest()) {
            return Err(damaged("its content does not match its digest"));
        }
        Ok(bytes)
    }

    /// Reads the whole file and returns its digest.
    fn verify(mut self) -> Result<Digest, Failure> {
        while self.read()?.is_some() {}
        Ok(self.digest())
    }

    fn digest(&self) -> Digest {
        Digest::new(self.hasher.finalize().into())
    }

    fn read_block(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let (Some(chunk), block) = (self.chunks.front(), self.block) else {
            return Ok(None);
        };
        if block == 0 {
            let open = |replica: &Replica| Some((replica.open_segment()?, replica.clone()));
            self.files = chunk.replicas.iter().filter_map(open).collect();
            self.tier = TierReader::default();
        }
        let left = chunk.length as usize - block as usize * BLOCK_BYTES;
        let is_intact = |bytes: &Vec<u8>| {
            chunk.digest.is_none()
                || self.files.iter().any(|(file, replica)| file.confirms_block(&replica.record, block, bytes))
        };
        let mut copies = self
            .files
            .iter()
            .filter(|(_, replica)| replica.fragment().is_none())
            .filter_map(|(file, replica)| file.read_block(&replica.record, block, left.min(BLOCK_BYTES)));
        let lost = || damaged(format!("the block at byte {} is damaged in every copy", self.hasher.count()));
        let fragments =
            Fragments { files: &self.files, chunk_bytes: chunk.length, has_checksums: chunk.digest.is_some() };
        let start = chunk.length - left as u64;
        let decode = || fragments.read(start..start + left.min(BLOCK_BYTES) as u64);
        let bytes = match copies.find(is_intact).or_else(decode) {
            Some(bytes) => bytes,
            None => {
                let in_tiers = chunk.replicas.iter().filter_map(Replica::in_tier);
                self.tier.read_block(in_tiers, start).map_err(damaged)?.ok_or_else(lost)?
            }
        };
        self.block += 1;
        if left <= BLOCK_BYTES {
            self.chunks.pop_front();
            self.block = 0;
        }
        Ok(Some(bytes))
    }
}
