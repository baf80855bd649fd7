//! The stored version on which a file's content is based.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use client::download::Reader;
use parking_lot::Mutex;
use proto::metadata::LOST;
use proto::mounts::CHOSEN_NUMBER_MIN;
use proto::mounts::v1::{Inode, Patched};
use proto::names::v1::Entry;
use tokio::sync::OwnedSemaphorePermit;

use super::local_copy::LocalCopy;

#[derive(Default)]
pub(crate) struct Base {
    pub(crate) version: u64,
    /// Identifies the content. A version's id may change while its content does not, for example in a move. For
    /// a patched version this is the patch digest, which a fold does not change.
    pub(crate) digest: Bytes,
    pub(crate) size: u64,
    /// See `Inode.lineage`.
    pub(crate) lineage: u64,
    /// See `Inode.generation`. A mount that truncates a file chooses it like an inode number, so that readers can tell
    /// the truncation from an upload.
    pub(crate) generation: u64,
    /// The version had patches that were not folded, so an upload may not be able to keep its chunks.
    pub(crate) has_patches: bool,
    /// The version came from a patch of this mount that followed the changes of another client.
    pub(crate) is_contended: bool,
    /// See `Inode.is_incomplete`.
    pub(crate) is_incomplete: bool,
    /// No cluster or tier has all of the content.
    is_lost: AtomicBool,
    sources: Mutex<Sources>,
    /// Held while the reader is opened, so that concurrent reads share it.
    pub(crate) opening: tokio::sync::Mutex<()>,
}

/// The means of reading a base. They are kept only while the file is open.
#[derive(Default)]
struct Sources {
    /// The content of a small version that this mount has written or has read ahead.
    bytes: Option<(Bytes, OwnedSemaphorePermit)>,
    local_copy: Option<LocalCopy>,
    reader: Option<Reader>,
}

/// The value of [`Base::digest`] for `entry`.
pub(crate) fn lasting_digest(entry: &Entry) -> &[u8] {
    if entry.patch_digest.is_empty() { &entry.digest } else { &entry.patch_digest }
}

impl Base {
    pub(crate) fn new(version: u64, digest: Bytes, size: u64, inode: Inode) -> Self {
        let lineage = if inode.lineage == 0 { version } else { inode.lineage };
        let generation = if inode.generation == 0 { lineage } else { inode.generation };
        Self { version, digest, size, lineage, generation, is_incomplete: inode.is_incomplete, ..Self::default() }
    }

    pub(crate) fn of_entry(entry: &Entry, inode: Inode) -> Self {
        // The copy frees the buffer of the reply.
        let digest = Bytes::copy_from_slice(lasting_digest(entry));
        Self {
            has_patches: entry.patch_digest == entry.digest,
            is_lost: entry.metadata.contains_key(LOST).into(),
            ..Self::new(entry.version, digest, entry.size, inode)
        }
    }

    pub(crate) fn of_patch(version: u64, patched: &Patched) -> Self {
        let digest = Bytes::copy_from_slice(&patched.digest);
        let base = Self::new(version, digest, patched.size, patched.inode.unwrap_or_default());
        Self { has_patches: true, is_contended: patched.is_merged, ..base }
    }

    /// Whether a version with this lineage and size begins with the bytes of this one.
    pub(crate) const fn is_prefix_of(&self, lineage: u64, size: u64) -> bool {
        lineage == self.lineage && size >= self.size
    }

    /// Whether this version came from `earlier` through the writes and truncations of mounts. An upload replaces a file
    /// instead, although it keeps the inode number.
    pub(crate) const fn is_edit_of(&self, earlier: &Self) -> bool {
        let is_truncating_patch = self.has_patches && self.generation == self.version;
        self.generation == earlier.generation || self.generation >= CHOSEN_NUMBER_MIN || is_truncating_patch
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Takes over whether `stored` is lost, if it has the same content. Returns whether that is a change.
    pub(crate) fn follow_loss(&self, stored: &Self) -> bool {
        let is_lost = stored.is_lost();
        stored.digest == self.digest && self.is_lost.swap(is_lost, Ordering::Relaxed) != is_lost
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

    pub(crate) fn has_local_copy(&self) -> bool {
        self.sources.lock().local_copy.is_some()
    }

    pub(crate) fn set_local_copy(&self, copy: Option<LocalCopy>) {
        self.sources.lock().local_copy = copy;
    }

    pub(crate) fn take_local_copy(&self) -> Option<LocalCopy> {
        self.sources.lock().local_copy.take()
    }

    pub(crate) fn with_local_copy<T>(&self, work: impl FnOnce(&mut LocalCopy) -> T) -> Option<T> {
        self.sources.lock().local_copy.as_mut().map(work)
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
