//! How the files of a database are divided into units of encryption.
//!
//! The units are the pieces that SQLite writes: the pages of the main file, and the header, frame headers and pages of
//! the write-ahead log. A write therefore never re-encrypts bytes of an earlier transaction, and a crash tears an
//! encrypted file only where it would tear an unencrypted one (P1). Offsets and lengths are the same with and without
//! encryption.

use std::ops::Range;

use common::encryption::{Cipher, Domain};

use super::{PAGE_BYTES, frames};

/// The encryption domain of all main database files. It cannot depend on the file name, because a received snapshot is
/// renamed when it is installed.
pub(crate) const PAGES: Domain = Domain::new(1);
const WAL: Domain = Domain::new(2);

const PAGE: u64 = PAGE_BYTES as u64;
const WAL_HEADER: u64 = frames::HEADER_BYTES as u64;
const FRAME_HEADER: u64 = frames::FRAME_HEAD_BYTES as u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Layout {
    Main,
    Wal,
}

impl Layout {
    /// Recognizes an unencrypted file by its first eight bytes: the start of SQLite's signature, or the magic number
    /// and version of a write-ahead log.
    pub(crate) const fn detect_unencrypted(start: &[u8; 8]) -> Option<Self> {
        match start {
            b"SQLite f" => Some(Layout::Main),
            [0x37, 0x7f, 0x06, 0x82 | 0x83, 0x00, 0x2d, 0xe2, 0x18] => Some(Layout::Wal),
            _ => None,
        }
    }

    /// The unit that contains `offset`.
    pub(crate) fn unit_at(self, offset: u64) -> Range<u64> {
        let (start, length) = match (self, offset.checked_sub(WAL_HEADER)) {
            (Layout::Main, _) => (offset - offset % PAGE, PAGE),
            (Layout::Wal, None) => (0, WAL_HEADER),
            (Layout::Wal, Some(after_header)) => match after_header % (FRAME_HEADER + PAGE) {
                within @ ..FRAME_HEADER => (offset - within, FRAME_HEADER),
                within => (offset - within + FRAME_HEADER, PAGE),
            },
        };
        start..start + length
    }

    /// The smallest range of whole units that contains `length` bytes at `offset`.
    pub(crate) fn covering_range(self, offset: u64, length: usize) -> Range<u64> {
        self.unit_at(offset).start..self.unit_at(offset + length.saturating_sub(1) as u64).end
    }

    /// Encrypts `bytes`, which start with the unit at `offset`.
    pub(crate) fn encrypt(self, cipher: &Cipher, offset: u64, bytes: &mut [u8]) {
        self.apply(Cipher::encrypt, cipher, offset, bytes);
    }

    /// Decrypts `bytes`, which start with the unit at `offset`.
    pub(crate) fn decrypt(self, cipher: &Cipher, offset: u64, bytes: &mut [u8]) {
        self.apply(Cipher::decrypt, cipher, offset, bytes);
    }

    fn apply(self, step: fn(&Cipher, Domain, u64, &mut [u8]), cipher: &Cipher, mut offset: u64, mut bytes: &mut [u8]) {
        if self == Layout::Main {
            return step(cipher, PAGES, offset, bytes);
        }
        while cipher.is_active() && !bytes.is_empty() {
            let end = self.unit_at(offset).end;
            let (unit, rest) = bytes.split_at_mut(bytes.len().min((end - offset) as usize));
            step(cipher, WAL, offset, unit);
            (offset, bytes) = (end, rest);
        }
    }
}
