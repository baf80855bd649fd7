//! A SQLite VFS that adds page checksums on top of the default VFS.
//!
//! Why: SQLite's pages have no checksums, so SQLite would return corrupted bytes as data (P5, P11). Each page of a
//! database opened through [`open`] ends with eight reserved bytes: a CRC-64/NVME of the page and its offset. Reading
//! a page that fails the check, or that was written to the wrong place, returns `SQLITE_IOERR_DATA`. The idea is that
//! of SQLite's `cksumvfs` extension.
//!
//! Invariant: every page is written to the main database file with its checksum, and returned only if the checksum
//! matches. A read also fails if it covers only part of a page, hits a hole, or goes beyond the end of the file. After
//! a failed fsync a file refuses all writes and fsyncs, so that data dropped by the kernel never looks durable later.
//!
//! Pages in the write-ahead log have their checksums too (`frames.rs`), but those are not verified on reads. SQLite
//! verifies that log only during recovery.
//!
//! No other process can use a database while it is open here (`guard.rs`). Code of this process may open and close the
//! files freely.
//!
//! With an active [`Cipher`], the main file and the write-ahead log are encrypted after their checksums are added
//! (`layout.rs`). No content can leak into an unencrypted file: temporary tables stay in memory, and the VFS refuses to
//! write pages to a rollback journal.
//!
//! If a write finds the disk full, space comes from the ballast (`ballast.rs`).
//!
//! `shim.rs` contains the C interface.
//!
//! Rejected alternatives: SQLite's `cksumvfs` is not in the bundled build and does not cover the offset. A complete VFS
//! in Rust would have to reimplement locking and shared memory. Checksums on rows would not cover indexes or identify
//! the bad page.
//!
//! # Format
//!
//! Every 4,096-byte page of a main database file ends in 8 reserved bytes (byte 20 of the file is 8). They hold a
//! `crc64`. Its input is the page's file offset (8 bytes) followed by the page's first 4,088 bytes. The offset and the
//! checksum are little endian. A bad checksum, a page of zeros or a read past the end of the file stops the member.
//! Only SQLite's lock page at offset 2³⁰ may be a hole.

#[allow(unsafe_code, reason = "SQLite asks for a table of C functions; see the safety notes there")]
mod shim;

pub(crate) mod ballast;
mod buffer;
pub(crate) mod frames;
pub(crate) mod guard;
pub(crate) mod layout;

#[cfg(test)]
#[allow(unsafe_code, reason = "as `shim`")]
mod faulty;
#[cfg(test)]
mod tests;

use std::path::Path;

use common::encryption::Cipher;
use rusqlite::{Connection, OpenFlags};

/// The page size of all databases of this crate, in bytes.
pub(crate) const PAGE_BYTES: usize = 4096;
/// Reserved bytes at the end of each page: the checksum.
const CHECKSUM_BYTES: usize = 8;
/// Offset of the page that SQLite uses for locks and never writes.
const LOCK_PAGE_AT: u64 = 1 << 30;

/// Opens or creates a database whose pages carry checksums.
/// Errors: errors of SQLite, and `SQLITE_NOTADB` for a database that was created without checksums.
pub(crate) fn open(path: &Path, cipher: &Cipher, flags: OpenFlags) -> rusqlite::Result<Connection> {
    shim::register();
    let connection = shim::with_cipher(cipher, || Connection::open_with_flags_and_vfs(path, flags, shim::NAME))?;
    if cipher.is_active() {
        connection.pragma_update(None, "temp_store", "MEMORY")?;
    }
    connection.pragma_update(None, "mmap_size", 0)?;
    connection.pragma_update(None, "page_size", PAGE_BYTES as u32)?;
    shim::reserve_checksum_bytes(&connection)?;
    Ok(connection)
}

/// Computes the CRC-64/NVME of the page's offset and content.
fn page_checksum(content: &[u8], offset: u64) -> [u8; CHECKSUM_BYTES] {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme);
    digest.update(&offset.to_le_bytes());
    digest.update(content);
    digest.finalize().to_le_bytes()
}

/// Writes the checksum to the end of a whole page.
pub(crate) fn write_checksum(page: &mut [u8], offset: u64) {
    let at = page.len().saturating_sub(CHECKSUM_BYTES);
    let (content, checksum) = page.split_at_mut(at);
    checksum.copy_from_slice(&page_checksum(content, offset));
}

/// Whether the checksum of a whole page matches. Only the lock page may be a hole: SQLite writes every other page
/// before it reads it.
pub(crate) fn is_intact(page: &[u8], offset: u64) -> bool {
    let (content, checksum) = page.split_at(page.len().saturating_sub(CHECKSUM_BYTES));
    page_checksum(content, offset) == checksum || (offset == LOCK_PAGE_AT && page.iter().all(|byte| *byte == 0))
}
