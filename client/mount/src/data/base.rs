//! The stored version on which a file's content is based.

use bytes::Bytes;
use client::download::Reader;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

#[derive(Default)]
pub(crate) struct Base {
    pub(crate) version: u64,
    /// Identifies the content. A version's id may change while its content does not, for example in a move.
    pub(crate) digest: Bytes,
    pub(crate) size: u64,
    /// See `Inode.lineage`.
    pub(crate) lineage: u64,
    sources: Mutex<Sources>,
    /// Held while the reader is opened, so that concurrent reads share it.
    pub(crate) opening: tokio::sync::Mutex<()>,
}

/// The means of reading a base. They are kept only while the file is open.
#[derive(Default)]
struct Sources {
    /// The content of a small version that this mount has written or has read ahead.
    bytes: Option<(Bytes, OwnedSemaphorePermit)>,
    reader: Option<Reader>,
}

impl Base {
    pub(crate) fn new(version: u64, digest: Bytes, size: u64, lineage: u64) -> Self {
        Self { version, digest, size, lineage: if lineage == 0 { version } else { lineage }, ..Self::default() }
    }

    pub(crate) fn bytes(&self) -> Option<Bytes> {
        self.sources.lock().bytes.as_ref().map(|(bytes, _)| bytes.clone())
    }

    /// Whether a read needs no lookup.
    pub(crate) fn is_fetched(&self) -> bool {
        let sources = self.sources.lock();
        sources.bytes.is_some() || sources.reader.is_some()
    }

    pub(crate) fn keep_bytes(&self, bytes: Bytes, permit: OwnedSemaphorePermit) {
        self.sources.lock().bytes = Some((bytes, permit));
    }

    pub(crate) fn reader(&self) -> Option<Reader> {
        self.sources.lock().reader.clone()
    }

    pub(crate) fn set_reader(&self, reader: Option<Reader>) {
        self.sources.lock().reader = reader;
    }

    pub(crate) fn close(&self) {
        *self.sources.lock() = Sources::default();
    }
}
