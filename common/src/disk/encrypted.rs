//! A driver that encrypts the files of another driver.
//!
//! The file `NAME` is stored as `NAME.enc`, with the same length and offsets. Files without that suffix are hidden. The
//! driver keeps the contract of [`super`], so its user needs no knowledge of encryption.
//!
//! The ciphertext depends on the file's name, but not on a `.new` suffix. A file may therefore be renamed only from
//! `NAME.new` to `NAME`.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::buffer::{AlignedBuf, BufferPool};
use super::{Disk, Driver, DriverFile, OpenMode, Operations, Pending, Space};
use crate::encryption::{Cipher, Domain};
use crate::units::ByteCount;

/// The suffix of an encrypted file's name.
pub const SUFFIX: &str = ".enc";

/// The size of each disk's pool of ciphertext buffers. If the pool is exhausted, a write allocates its own buffer.
/// Total memory is still bounded, because callers limit their writes in flight (P10).
const POOLED_BYTES_MAX: ByteCount = ByteCount::mib(32);

/// The encryption domain of the file `name`. Pass the name without [`SUFFIX`].
pub fn domain_of(name: &str) -> Domain {
    Domain::of_name(name.strip_suffix(".new").unwrap_or(name))
}

impl Disk {
    /// Returns a view of this disk that encrypts its files. The view shares the lock and the health state of `self`.
    #[must_use]
    pub fn encrypted(&self, cipher: Cipher) -> Self {
        let driver =
            EncryptedDriver { below: Arc::clone(&self.driver), cipher, buffers: BufferPool::new(POOLED_BYTES_MAX) };
        Self { driver: Arc::new(driver), health: Arc::clone(&self.health) }
    }
}

struct EncryptedDriver {
    below: Arc<dyn Driver>,
    cipher: Cipher,
    buffers: BufferPool,
}

fn stored_name(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

impl Driver for EncryptedDriver {
    fn describe(&self) -> String {
        self.below.describe()
    }

    fn open(&self, name: &str, mode: OpenMode) -> Pending<io::Result<Arc<dyn DriverFile>>> {
        let opening = self.below.open(&stored_name(name), mode);
        let (cipher, domain, buffers) = (self.cipher.clone(), domain_of(name), self.buffers.clone());
        Box::pin(async move {
            Ok(Arc::new(EncryptedFile { below: opening.await?, cipher, domain, buffers }) as Arc<dyn DriverFile>)
        })
    }

    fn list(&self) -> Pending<io::Result<Vec<String>>> {
        let listing = self.below.list();
        Box::pin(async move {
            Ok(listing.await?.iter().filter_map(|name| name.strip_suffix(SUFFIX)).map(str::to_owned).collect())
        })
    }

    fn remove(&self, name: &str) -> Pending<io::Result<()>> {
        self.below.remove(&stored_name(name))
    }

    fn rename(&self, from: &str, to: &str) -> Pending<io::Result<()>> {
        if domain_of(from) != domain_of(to) {
            return Box::pin(async { Err(io::ErrorKind::InvalidInput.into()) });
        }
        self.below.rename(&stored_name(from), &stored_name(to))
    }

    fn sync_directory(&self) -> Pending<io::Result<()>> {
        self.below.sync_directory()
    }

    fn space(&self) -> Pending<io::Result<Space>> {
        self.below.space()
    }

    fn operations(&self) -> &Operations {
        self.below.operations()
    }

    fn close(&self) {
        self.below.close();
    }
}

struct EncryptedFile {
    below: Arc<dyn DriverFile>,
    cipher: Cipher,
    domain: Domain,
    buffers: BufferPool,
}

impl DriverFile for EncryptedFile {
    fn read(&self, offset: u64, length: usize, buffer: AlignedBuf) -> Pending<io::Result<AlignedBuf>> {
        let (cipher, domain, start) = (self.cipher.clone(), self.domain, buffer.len());
        let reading = self.below.read(offset, length, buffer);
        Box::pin(async move {
            let mut buffer = reading.await?;
            cipher.decrypt(domain, offset, buffer.as_mut_slice().get_mut(start..).unwrap_or_default());
            Ok(buffer)
        })
    }

    /// Encrypts into separate buffers, because the caller may still be sending `parts` to another node.
    fn write(&self, offset: u64, parts: Vec<Bytes>) -> Pending<io::Result<()>> {
        let mut at = offset;
        let encrypt = |part: &Bytes| {
            let mut buffer = self.buffers.take_or_allocate(part.len());
            buffer.advance(part.len());
            self.cipher.encrypt_into(self.domain, at, part, buffer.as_mut_slice());
            at += part.len() as u64;
            buffer.freeze()
        };
        self.below.write(offset, parts.iter().map(encrypt).collect())
    }

    fn cache_writes(&self, enabled: bool) {
        self.below.cache_writes(enabled);
    }

    fn sync(&self) -> Pending<io::Result<()>> {
        self.below.sync()
    }

    fn allocate(&self, offset: u64, length: u64) -> Pending<io::Result<()>> {
        self.below.allocate(offset, length)
    }

    fn punch(&self, offset: u64, length: u64) -> Pending<io::Result<()>> {
        self.below.punch(offset, length)
    }

    fn truncate(&self, length: u64) -> Pending<io::Result<()>> {
        self.below.truncate(length)
    }

    fn length(&self) -> Pending<io::Result<u64>> {
        self.below.length()
    }

    fn reads_medium(&self) -> bool {
        self.below.reads_medium()
    }
}
