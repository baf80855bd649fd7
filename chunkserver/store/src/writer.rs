//! Writes one record.
//!
//! The writer verifies blocks on arrival and writes them to disk from the buffers they arrived in. A record of at
//! most 1 MiB is buffered for group commit; a longer one is streamed, with a few writes in flight. A record
//! becomes visible only after [`Writer::finish`] has synced it.
//!
//! Invariant: a segment is given back to its disk only after all its writes have completed, even if the record failed
//! or its caller was cancelled. The final step of a record (finish or abandon) therefore runs in a task of its own.
//!
//! All readers of a chunk try the same node first. That node writes the chunk through the page cache, unless the chunk
//! is longer than `cached_chunk_bytes_max`. For a longer chunk, the fsync of the cached data would take so long that
//! the disk would seem to hang. The page cache is used because an in-process cache would need a fixed size, whereas the
//! kernel knows how much memory is spare.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use common::checksum::block_checksum;
use common::disk::Pending;
use common::fail;
use common::ids::Digest;
use common::task;
use common::units::{BLOCK_BYTES, CHUNK_BYTES_MAX};

use super::bulk_parts;
use super::disk::StoreDisk;
use super::error::Error;
use super::holes::Holes;
use super::index::Entry;
use super::reclaim;
use super::record::{Header, Layout, PACKED_BYTES_MAX, RecordMeta, Stored};
use super::schema::{BLOCK, Extent, PAGE};
use super::segment::OpenSegment;
use super::small_record_batcher::SmallRecord;
use super::space::Reservation;
use super::store_state::StoreState;

/// A streamed record is written in pieces of at least this length.
const PIECE_BYTES: u64 = 1 << 20;
/// Limit on the concurrent disk writes for one record.
const WRITES_IN_FLIGHT_MAX: usize = 4;

/// The result of [`super::Store::begin`].
#[derive(Debug)]
pub enum Begun {
    /// The record can be written.
    Writing(Writer),
    /// The replica is stored already, for the same upload, version and index.
    Stored(Stored),
}

/// A record that is being written. Dropping it abandons the record: nothing becomes visible, and the space is
/// released.
pub struct Writer {
    open: Option<OpenRecord>,
}

/// The state of a record that is being written. A streamed record holds a segment, a small one does not.
pub(super) struct OpenRecord {
    pub(super) inner: Arc<StoreState>,
    pub(super) disk: Arc<StoreDisk>,
    pub(super) meta: RecordMeta,
    pub(super) length_max: u64,
    pub(super) segment: Option<OpenSegment>,
    pub(super) reservation: Reservation,
    pub(super) progress: Box<Progress>,
}

/// The blocks received so far, and the state of their writes.
#[derive(Default)]
pub(super) struct Progress {
    length: u64,
    checksums: Vec<u64>,
    waiting: Vec<Bytes>,
    waiting_bytes: u64,
    /// Payload bytes passed to the disk. The first write also contains the header.
    written: u64,
    holes: Holes,
    in_flight: VecDeque<Pending<Result<(), common::disk::Error>>>,
    /// An append failed: the record takes no further blocks.
    failed: bool,
    /// A write failed: no further record goes into this segment.
    broken: bool,
    /// Whether the record is written through the page cache.
    is_cached: bool,
}

impl Writer {
    pub(super) const fn new(open: OpenRecord) -> Self {
        Self { open: Some(open) }
    }

    /// Announces, before the first append, that readers will ask this node first. The record then stays in the page
    /// cache, unless it is too long.
    pub fn expect_reads(&mut self) {
        if let Some(open) = &mut self.open {
            open.progress.is_cached = open.length_max <= open.inner.config.cached_chunk_bytes_max.get();
        }
    }

    /// Appends blocks. `bytes` must be a whole number of 64 KiB blocks, except that the record's last block may be
    /// shorter. `checksums` has one [`block_checksum`] per block. This method verifies the checksums, so the caller
    /// need not. The bytes are written without a copy if they begin at a page boundary in memory (a frozen
    /// `AlignedBuf`, or a slice of one at a block boundary). Waits while too many writes are in flight. After an error
    /// the writer can only be dropped.
    ///
    /// Errors: [`Error::Corrupt`] or [`Error::Disk`]. [`Error::Dropped`] if the replica was dropped meanwhile, so that
    /// a dropped replica takes no more space. [`Error::Invalid`] if the record would exceed `length_max` bytes, if
    /// there is not one checksum per block, or if data follows a short block.
    pub async fn append(&mut self, bytes: Bytes, checksums: &[u64]) -> Result<(), Error> {
        let open = self.open.as_mut().ok_or(Error::Closed)?;
        let outcome = open.append(bytes, checksums).await;
        open.progress.failed |= outcome.is_err();
        outcome
    }

    /// Waits until the writes that [`Writer::append`] started have completed. Nothing is synced.
    /// Errors: [`Error::Disk`], after which the writer can only be dropped.
    pub async fn flush(&mut self) -> Result<(), Error> {
        let open = self.open.as_mut().ok_or(Error::Closed)?;
        let outcome = open.wait_for_writes(1).await;
        open.progress.failed |= outcome.is_err();
        outcome
    }

    /// Payload bytes appended so far.
    pub fn length(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.progress.length)
    }

    /// Completes the record: writes the remaining blocks and the trailer, syncs, and makes the record visible.
    /// `digest` is the chunk's digest as the client states it. Runs to completion even if the caller is cancelled.
    /// After an error nothing is visible.
    /// Errors: [`Error::Invalid`] for an empty record, [`Error::Dropped`] if the replica was dropped in the meantime,
    /// [`Error::Full`], [`Error::Unwritable`], [`Error::Disk`].
    pub async fn finish(mut self, digest: Digest) -> Result<Stored, Error> {
        let open = self.open.take().ok_or(Error::Closed)?;
        if open.segment.is_none() && open.is_storable() {
            return open.submit_to_batcher(digest)?.await;
        }
        let runtime = open.inner.runtime.clone();
        runtime.spawn(task::boxed(open.finish(digest))).await.map_err(|_| Error::Closed)?
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let Some(open) = self.open.take() else { return };
        if open.segment.is_some() {
            let runtime = open.inner.runtime.clone();
            runtime.spawn(task::boxed(open.abandon()));
        } else {
            open.disk.index.write(|content| content.writing.remove(&open.meta.replica));
        }
    }
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let replica = self.open.as_ref().map(|open| open.meta.replica);
        f.debug_struct("Writer").field("replica", &replica).finish_non_exhaustive()
    }
}

impl OpenRecord {
    async fn append(&mut self, bytes: Bytes, checksums: &[u64]) -> Result<(), Error> {
        self.check(&bytes, checksums)?;
        let progress = &mut self.progress;
        progress.length += bytes.len() as u64;
        progress.checksums.extend_from_slice(checksums);
        progress.waiting_bytes += bytes.len() as u64;
        progress.waiting.push(bytes);
        let streams = self.segment.is_some();
        let whole = progress.length.is_multiple_of(BLOCK);
        if streams && whole && progress.waiting_bytes >= PIECE_BYTES {
            self.write(None)?;
            self.wait_for_writes(WRITES_IN_FLIGHT_MAX).await?;
        }
        Ok(())
    }

    fn check(&self, bytes: &Bytes, checksums: &[u64]) -> Result<(), Error> {
        let replica = self.meta.replica;
        let attempt = replica.attempt();
        let invalid = |reason: &str| Err(Error::Invalid { reason: format!("replica {replica}: {reason}") });
        if self.disk.index.read(|content| content.has_tombstone(replica)) {
            return Err(Error::Dropped { attempt });
        }
        let progress = &self.progress;
        if progress.failed {
            return invalid("nothing can be appended after an error");
        }
        if !progress.length.is_multiple_of(BLOCK) {
            return invalid("a short block must be the last");
        }
        if bytes.len().div_ceil(BLOCK_BYTES) != checksums.len() || bytes.is_empty() {
            return invalid("there must be one checksum for each block, and at least one block");
        }
        if progress.length + bytes.len() as u64 > self.length_max {
            return invalid("the chunk is longer than its grant allows");
        }
        let first = progress.checksums.len();
        for (at, (block, stated)) in bytes.chunks(BLOCK_BYTES).zip(checksums).enumerate() {
            let index = u32::try_from(first + at).unwrap_or(u32::MAX);
            if block_checksum(attempt, index, block) != *stated {
                return Err(Error::Corrupt { attempt, block: index });
            }
        }
        Ok(())
    }

    /// Starts to write the waiting blocks, followed by the trailer if `digest` is given.
    fn write(&mut self, digest: Option<Digest>) -> Result<(), Error> {
        let segment = self.segment.as_ref().ok_or(Error::Closed)?;
        let place = segment.name.place(segment.position);
        let progress = &mut self.progress;
        let mut parts = Vec::with_capacity(progress.waiting.len() + 3);
        let mut offset = segment.position + PAGE + progress.written;
        progress.holes.find(offset, &progress.waiting);
        if progress.written == 0 {
            offset = segment.position;
            let header = Header {
                cluster: self.disk.owner.cluster,
                layout: Layout::Bulk,
                meta: self.meta.clone(),
                length_max: if digest.is_some() { progress.length } else { self.length_max },
                settled: segment.position,
            };
            parts.push(bulk_parts::header_page(&header, place));
            segment.file.cache_writes(progress.is_cached);
        }
        parts.append(&mut progress.waiting);
        progress.written += progress.waiting_bytes;
        progress.waiting_bytes = 0;
        if let Some(digest) = digest {
            let checksums = std::mem::take(&mut progress.checksums);
            let trailer = self.meta.trailer(Layout::Bulk, progress.length, digest, checksums);
            bulk_parts::append_trailer(&mut parts, &trailer, place);
        }
        progress.in_flight.push_back(progress.holes.write_around(&segment.file, offset, parts));
        Ok(())
    }

    /// Waits until fewer than `count` writes are in flight.
    async fn wait_for_writes(&mut self, count: usize) -> Result<(), Error> {
        while self.progress.in_flight.len() >= count.max(1) {
            if let Some(write) = self.progress.in_flight.front_mut() {
                let outcome = write.await;
                self.progress.in_flight.pop_front();
                self.progress.broken |= outcome.is_err();
                outcome?;
            }
        }
        Ok(())
    }

    async fn finish(mut self, digest: Digest) -> Result<Stored, Error> {
        if !self.is_storable() {
            let reason = format!("replica {}: an empty or broken chunk cannot be stored", self.meta.replica);
            self.abandon().await;
            return Err(Error::Invalid { reason });
        }
        let length = self.progress.length;
        let outcome = match self.write(Some(digest)) {
            Ok(()) => self.wait_for_writes(1).await,
            Err(error) => Err(error),
        };
        fail::point("replica.stored:before");
        let outcome = match (outcome, &self.segment) {
            (Ok(()), Some(segment)) => {
                self.disk.free_holes(segment, &mut self.progress.holes).await;
                segment.file.sync().await.map_err(Error::from)
            }
            (outcome, _) => outcome,
        };
        match outcome {
            Ok(()) => self.add_to_index(length, digest).await,
            Err(error) => {
                self.abandon().await;
                Err(error)
            }
        }
    }

    const fn is_storable(&self) -> bool {
        self.progress.length > 0 && !self.progress.failed
    }

    /// Passes a small record to the disk's batcher, which owns it from then on.
    fn submit_to_batcher(self, digest: Digest) -> Result<impl Future<Output = Result<Stored, Error>> + Send, Error> {
        let batcher = self.inner.handle(self.disk.number)?.batcher.clone();
        let record = SmallRecord {
            meta: self.meta,
            layout: layout_for(self.length_max),
            is_cached: self.progress.is_cached,
            payload: self.progress.waiting,
            length: self.progress.length,
            checksums: self.progress.checksums,
            digest,
            reservation: self.reservation,
        };
        Ok(batcher.store(record))
    }

    /// Adds the now durable record to the index and gives its segment back to the disk.
    async fn add_to_index(self, length: u64, digest: Digest) -> Result<Stored, Error> {
        let mut segment = self.segment.ok_or(Error::Closed)?;
        let bytes = Layout::Bulk.record_bytes(length);
        let end = segment.position + bytes;
        let extent = Extent::between(segment.position, end).ok_or(Error::Closed)?;
        segment.position = end;
        // After a failure, `release` seals the segment.
        let _ = segment.trim().await;
        let place = (self.disk.number, segment.name.id, extent);
        let entry = Entry::stored(&self.meta, (Layout::Bulk, length), place);
        let hole_bytes = self.progress.holes.bytes_within(extent.range());
        let outcome = self.disk.index.write(|content| content.insert_record(self.meta.replica, entry, hole_bytes));
        fail::point("replica.stored:after");
        self.reservation.commit(bytes, hole_bytes);
        self.disk.release(segment).await;
        if outcome.is_err() {
            reclaim::punch_dropped(&self.disk).await;
        }
        outcome.map(|()| self.meta.stored(self.disk.owner.disk, length, digest))
    }

    /// Discards the record. Gives its segment back to the disk once the last write to the segment has completed.
    pub(super) async fn abandon(mut self) {
        let mut broken = self.progress.broken;
        for write in self.progress.in_flight.drain(..) {
            broken |= write.await.is_err();
        }
        if let Some(segment) = &mut self.segment {
            broken |= segment.trim().await.is_err();
        }
        // Another attempt at the replica may begin only once this one has given back its space and its slot.
        drop(self.reservation);
        self.disk.index.write(|content| content.writing.remove(&self.meta.replica));
        if let Some(segment) = self.segment {
            if broken {
                self.disk.seal(segment).await;
            } else {
                self.disk.release(segment).await;
            }
        }
    }
}

/// The layout of a record of at most `length_max` bytes.
pub(super) const fn layout_for(length_max: u64) -> Layout {
    if length_max <= PACKED_BYTES_MAX { Layout::Packed } else { Layout::Bulk }
}

/// Whether `length_max` is a valid chunk length.
pub(super) const fn is_valid_length(length_max: u64) -> bool {
    length_max > 0 && length_max <= CHUNK_BYTES_MAX
}
