//! The file of one cached chunk: a header, the checksums of the blocks, and the data.
//!
//! Invariant: the header is written last, so a file without a valid header is an interrupted fill. The file's
//! modification time is the time of its last use. All functions block.
//!
//! With encryption, the header and the data are encrypted, and the stored checksums cover the ciphertext.
//!
//! The cache uses the data key of the node's Raft directory. A file's encryption domain is the `crc64` of its name.
//! Before encryption, the chunk is padded with zeros to a multiple of 16 bytes. Files that were written with another
//! key or without encryption are deleted at startup.
//!
//! # Format
//!
//! A file has one *cache key*, which takes the place of the attempt id in block checksums, and up to 16 *aliases*,
//! which are further keys. `overlay/file.rs` derives the keys of other clusters' chunks. For a chunk from the cluster's
//! own tier, the cache key is the attempt id.
//!
//! Each chunk has one file, `KEY-RANDOM.cached`. A file with an invalid header or length is deleted at startup. A file
//! with a damaged block is deleted when it is read. Sizes are in bytes, and integers are big endian.
//!
//! | Size | Field |
//! |---|---|
//! | 8 | `DBFSCCH1` |
//! | 16 | cache key |
//! | 8, 8 | the version's chunk size, and the length of this chunk |
//! | 32 | chunk digest |
//! | 8 | `crc64` of the fields above |
//! | 8 per block | block checksums |
//! | | zeros, so that the chunk's bytes begin at a multiple of 4 KiB |
//! | 16 each | the last 16 slots of that padding, or as many as fit: the aliases, then zeros |
//! | | the chunk's bytes |
//!
//! Aliases have no checksum, because a damaged alias matches no request. They are encrypted in a domain of their own.

use std::borrow::Cow;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bytes::{Buf, BufMut};
use common::cache::{BlockFile, block_at};
use common::checksum::crc64;
use common::encryption::{Cipher, Domain};
use common::ids::{AttemptId, Digest};
use common::time::WallTime;
use common::units::CHUNK_BYTES_MAX;
use proto::bulk::blocks;

use super::entry::{ALIAS_BYTES, ChunkInfo, HEADER_BYTES};

const MAGIC: &[u8; 8] = b"DBFSCCH1";
const SUFFIX: &str = ".cached";

/// Returns the name for a new file. `unique` prevents a name clash with an evicted file of the same chunk, which may
/// still exist.
pub(super) fn name(key: AttemptId, unique: u64) -> String {
    format!("{:032x}-{unique:016x}{SUFFIX}", u128::from_be_bytes(key.to_bytes()))
}

pub(super) struct CacheFile {
    blocks: BlockFile,
    chunk: ChunkInfo,
    cipher: Cipher,
    domain: Domain,
}

impl CacheFile {
    fn new(file: File, path: &Path, chunk: ChunkInfo, cipher: &Cipher) -> Self {
        let blocks =
            BlockFile { file, key: chunk.key, table_offset: HEADER_BYTES as u64, data_offset: chunk.data_offset() };
        Self { blocks, chunk, cipher: cipher.clone(), domain: domain(path) }
    }

    pub(super) fn create(path: &Path, chunk: ChunkInfo, cipher: &Cipher) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        Ok(Self::new(file, path, chunk, cipher))
    }

    /// Opens the file for reading, and records the use.
    pub(super) fn open(path: &Path, chunk: ChunkInfo, cipher: &Cipher, now: WallTime) -> io::Result<Self> {
        let opened = Self::new(File::open(path)?, path, chunk, cipher);
        opened.blocks.set_last_use(now);
        Ok(opened)
    }

    /// Writes the blocks that begin `offset` bytes into the chunk.
    pub(super) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (position, mut stored) = (self.chunk.data_offset() + offset, Cow::Borrowed(data));
        if self.cipher.is_active() {
            stored.to_mut().resize(stored_length(&self.cipher, data.len()), 0);
            self.cipher.encrypt(self.domain, position, stored.to_mut());
        }
        self.blocks.write(offset, &stored)
    }

    pub(super) fn write_header(&self) -> io::Result<()> {
        let mut header = MAGIC.to_vec();
        header.put_slice(&self.chunk.key.to_bytes());
        header.put_u64(self.chunk.chunk_bytes);
        header.put_u64(self.chunk.length);
        header.put_slice(self.chunk.digest.bytes());
        header.put_u64(crc64(&header));
        self.cipher.encrypt(self.domain, 0, &mut header);
        self.blocks.file.write_all_at(&header, 0)
    }

    /// Fills `data` with the verified blocks that begin `offset` bytes into the chunk. Returns their checksums,
    /// bound to `key`.
    pub(super) fn read(&self, key: AttemptId, offset: u64, data: &mut [u8]) -> io::Result<Vec<u64>> {
        let length = stored_length(&self.cipher, data.len());
        if length == data.len() {
            let checksums = self.read_stored(offset, data)?;
            if !self.cipher.is_active() && key == self.chunk.key {
                return Ok(checksums);
            }
        } else {
            let mut padded = vec![0; length];
            self.read_stored(offset, &mut padded)?;
            padded.truncate(data.len());
            data.copy_from_slice(&padded);
        }
        Ok(blocks::checksums(key, block_at(offset), data))
    }

    /// Reads, verifies and decrypts blocks. Returns the stored checksums.
    fn read_stored(&self, offset: u64, data: &mut [u8]) -> io::Result<Vec<u64>> {
        let checksums = self.blocks.read_checksums(offset, data.len())?;
        self.blocks.read(offset, data, &checksums)?;
        self.cipher.decrypt(self.domain, self.chunk.data_offset() + offset, data);
        Ok(checksums)
    }
}

/// Replaces the aliases in an existing file. There must be at most [`ChunkInfo::aliases_max`].
pub(super) fn write_aliases(path: &Path, chunk: ChunkInfo, cipher: &Cipher, aliases: &[AttemptId]) -> io::Result<()> {
    let mut slots: Vec<u8> = aliases.iter().flat_map(|alias| alias.to_bytes()).collect();
    cipher.encrypt(alias_domain(path), 0, &mut slots);
    OpenOptions::new().write(true).open(path)?.write_all_at(&slots, alias_offset(chunk))
}

pub(super) fn read_aliases(path: &Path, chunk: ChunkInfo, cipher: &Cipher) -> io::Result<Vec<AttemptId>> {
    let mut slots = vec![0; chunk.aliases_max() * ALIAS_BYTES];
    File::open(path)?.read_exact_at(&mut slots, alias_offset(chunk))?;
    let used = slots.chunks(ALIAS_BYTES).take_while(|slot| slot.iter().any(|byte| *byte != 0)).count();
    slots.truncate(used * ALIAS_BYTES);
    cipher.decrypt(alias_domain(path), 0, &mut slots);
    Ok(slots.as_chunks().0.iter().copied().map(AttemptId::from_bytes).collect())
}

fn alias_offset(chunk: ChunkInfo) -> u64 {
    chunk.data_offset() - (chunk.aliases_max() * ALIAS_BYTES) as u64
}

fn alias_domain(path: &Path) -> Domain {
    domain(&path.with_extension("aliases"))
}

fn domain(path: &Path) -> Domain {
    Domain::of_name(&path.file_name().unwrap_or_default().to_string_lossy())
}

/// Encrypted data is padded with zeros to a whole number of AES blocks.
const fn stored_length(cipher: &Cipher, length: usize) -> usize {
    if cipher.is_active() { length.next_multiple_of(16) } else { length }
}

/// Returns the complete cache files in `directory`, each with the time of its last use, and deletes those that
/// are incomplete or were written with another cipher. Other files are left alone.
pub(super) fn scan(directory: &Path, cipher: &Cipher) -> io::Result<Vec<(ChunkInfo, PathBuf, WallTime)>> {
    let files = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        files => files?,
    };
    let mut found = Vec::new();
    for file in files {
        let file = file?;
        if !file.file_name().to_str().is_some_and(is_cache_file_name) {
            continue;
        }
        match read_header(&file.path(), cipher) {
            Some((chunk, used)) => found.push((chunk, file.path(), used)),
            None => fs::remove_file(file.path())?,
        }
    }
    Ok(found)
}

fn is_cache_file_name(name: &str) -> bool {
    let parts = name.strip_suffix(SUFFIX).and_then(|stem| stem.split_once('-'));
    parts.is_some_and(|(key, unique)| key.len() == 32 && unique.len() == 16)
}

/// Returns `None` if the file is unreadable, truncated or has no valid header.
fn read_header(path: &Path, cipher: &Cipher) -> Option<(ChunkInfo, WallTime)> {
    let (file, mut header) = (File::open(path).ok()?, [0; HEADER_BYTES]);
    file.read_exact_at(&mut header, 0).ok()?;
    cipher.decrypt(domain(path), 0, &mut header);
    let (body, checksum) = header.split_last_chunk::<8>()?;
    let mut fields = body.strip_prefix(MAGIC).filter(|_| crc64(body) == u64::from_be_bytes(*checksum))?;
    let chunk = ChunkInfo {
        key: AttemptId::from_bytes(fields.get_u128().to_be_bytes()),
        chunk_bytes: fields.get_u64(),
        length: Some(fields.get_u64()).filter(|length| (1..=CHUNK_BYTES_MAX).contains(length))?,
        digest: Digest::try_from(fields).ok()?,
    };
    let length = chunk.data_offset() + stored_length(cipher, chunk.length as usize) as u64;
    let metadata = file.metadata().ok().filter(|metadata| metadata.len() == length)?;
    let used = metadata.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    Some((chunk, WallTime::from_millis(u64::try_from(used.as_millis()).ok()?)))
}
