//! The cipher for files that are changed in place: XTS-AES-256, as in disk encryption.
//!
//! XTS needs no nonce, so a page can be rewritten any number of times, also after a crash. It preserves lengths, and
//! each 16-byte block decrypts independently, so torn writes and damage affect no more blocks than they would without
//! encryption (P1, P5). It does not authenticate: the checksums inside the plaintext detect damage.
//!
//! Invariant: a sector of zeros on the medium decrypts to zeros. Holes, preallocated space and sectors that a crash
//! left unwritten therefore read as they do without encryption.
//!
//! Rejected alternatives: AES-GCM per page would detect tampering, but not the replay of an old page. Storing GCM's
//! nonces and tags would require a second record layout and another page size in snapshots. With GCM, damage to a
//! record's trailer would also make the record's blocks unreadable. A counter mode without stored nonces would reuse
//! its key stream on every overwrite.
//!
//! # Format
//!
//! Files are divided into units, and each unit is encrypted under the page key (`data_key.rs`). The tweak is the unit's
//! offset (8 bytes) followed by the file's *domain* (8 bytes). Both are little endian. The invariant above applies to
//! each 512-byte sector of a unit.
//!
//! | Files | Stored name | Units | Domain |
//! |---|---|---|---|
//! | Segments, journals and checkpoints | `NAME.enc` | Pages | `crc64` of `NAME` without `.new` |
//! | Databases and snapshots | Unchanged | Pages | 1 |
//! | SQLite write-ahead logs | Unchanged | The header (32), each frame header (24) and each page | 2 |
//! | Read cache files | Unchanged | See `chunkserver/src/cache/file.rs` | `crc64` of the name |

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::data_key::DataKey;
use super::master_keys::{Secret, derive};
use super::xts::{self, BLOCK_BYTES, Context, Direction};
use crate::disk::{PAGE_BYTES, SECTOR_BYTES};

/// Distinguishes the files that share a key, so that equal pages in two files have different ciphertexts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Domain(u64);

impl Domain {
    /// A domain with a fixed number. The number is part of the disk format.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Derives the domain from a file's `name`. The same name is needed to decrypt the file.
    pub fn of_name(name: &str) -> Self {
        Self(crate::checksum::crc64(name.as_bytes()))
    }

    fn tweak(self, offset: u64) -> [u8; BLOCK_BYTES] {
        (u128::from(self.0) << 64 | u128::from(offset)).to_le_bytes()
    }
}

/// Encrypts and decrypts the pages of the files in one directory. Cloning is cheap.
///
/// Each call splits its bytes into *units* of one page; the last unit may be shorter. Bytes must be decrypted in the
/// units in which they were encrypted.
#[derive(Clone, Default)]
pub struct Cipher(Option<Arc<Secret<{ xts::KEY_BYTES }>>>);

impl Cipher {
    /// The cipher of an unencrypted directory, which changes nothing.
    pub const NONE: Self = Self(None);

    /// The cipher of a directory whose data key is `key`.
    pub fn new(key: &DataKey) -> Self {
        Self(Some(Arc::new(derive(&key.0, &[], &[b"dbfs pages 1"]))))
    }

    /// Whether this cipher encrypts. False only for [`Cipher::NONE`].
    pub const fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Encrypts `bytes`, which belong at `offset`. A unit of less than 16 bytes cannot be encrypted and becomes zeros.
    /// Only a truncated file ends in such a unit.
    pub fn encrypt(&self, domain: Domain, offset: u64, bytes: &mut [u8]) {
        let Some(mut context) = self.context(Direction::Encrypt) else { return };
        for (unit, tweak) in bytes.chunks_mut(PAGE_BYTES).zip(tweaks(domain, offset)) {
            if unit.len() < BLOCK_BYTES { unit.fill(0) } else { context.apply(tweak, unit) }
        }
    }

    /// Like [`Cipher::encrypt`], but writes the result to `to`.
    ///
    /// # Panics
    /// The lengths differ.
    pub fn encrypt_into(&self, domain: Domain, offset: u64, from: &[u8], to: &mut [u8]) {
        assert_eq!(from.len(), to.len(), "encryption preserves the length");
        let Some(mut context) = self.context(Direction::Encrypt) else {
            return to.copy_from_slice(from);
        };
        for ((from, to), tweak) in from.chunks(PAGE_BYTES).zip(to.chunks_mut(PAGE_BYTES)).zip(tweaks(domain, offset)) {
            if from.len() < BLOCK_BYTES { to.fill(0) } else { context.apply_into(tweak, from, to) }
        }
    }

    /// Decrypts `bytes`, which were read at `offset`.
    pub fn decrypt(&self, domain: Domain, offset: u64, bytes: &mut [u8]) {
        let Some(mut context) = self.context(Direction::Decrypt) else { return };
        let units = bytes.chunks_mut(PAGE_BYTES).zip(tweaks(domain, offset));
        for (unit, tweak) in units.filter(|(unit, _)| unit.len() >= BLOCK_BYTES) {
            let mut unwritten = [false; PAGE_BYTES / SECTOR_BYTES];
            for (sector, is_unwritten) in unit.chunks(SECTOR_BYTES).zip(&mut unwritten) {
                *is_unwritten = [0; SECTOR_BYTES].starts_with(sector);
            }
            context.apply(tweak, unit);
            for (sector, _) in unit.chunks_mut(SECTOR_BYTES).zip(unwritten).filter(|(_, is_unwritten)| *is_unwritten) {
                sector.fill(0);
            }
        }
    }

    /// Reads and decrypts `length` bytes at any `offset` of a file that was encrypted in whole pages.
    ///
    /// # Errors
    /// The operating system's error, or [`io::ErrorKind::UnexpectedEof`].
    pub fn read_at(&self, domain: Domain, file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let (unit, block) = if self.is_active() { (PAGE_BYTES, BLOCK_BYTES) } else { (1, 1) };
        let skip = (offset % unit as u64) as usize;
        let mut bytes = vec![0; (skip + length).next_multiple_of(block)];
        file.read_exact_at(&mut bytes, offset - skip as u64)?;
        self.decrypt(domain, offset - skip as u64, &mut bytes);
        bytes.truncate(skip + length);
        bytes.drain(..skip);
        Ok(bytes)
    }

    fn context(&self, direction: Direction) -> Option<Context> {
        self.0.as_ref().map(|key| Context::new(key, direction))
    }
}

fn tweaks(domain: Domain, offset: u64) -> impl Iterator<Item = [u8; BLOCK_BYTES]> {
    (0..).map(move |page: u64| domain.tweak(offset + page * PAGE_BYTES as u64))
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_active() { "Cipher(..)" } else { "Cipher::NONE" })
    }
}
