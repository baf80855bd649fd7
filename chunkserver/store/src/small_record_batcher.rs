//! Group commit for the small records of one disk: one task writes all waiting records and syncs them once.
//!
//! Invariant: a batch is durable before any of its records is added to the index or acknowledged, and the next batch
//! begins only after that. So in the batcher's segment, as in every other, everything before the last batch is durable
//! ([`super::segment`]).
//!
//! Small uploaded files share one fsync if their records are in the same batch. Each file still has its own chunk, so
//! that the file can be deleted, repaired and salvaged individually. Packing several files into one chunk would need
//! compaction to free the space of deleted files.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use common::disk::buffer::{BufferPool, BufferSize};
use common::fail;
use common::ids::Digest;
use common::shutdown::Shutdown;
use common::task;
use common::units::ByteCount;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::bulk_parts;
use super::disk::StoreDisk;
use super::error::Error;
use super::holes::Holes;
use super::index::{Entry, SegmentId};
use super::reclaim;
use super::record::{Header, Layout, RecordMeta, Stored};
use super::schema::{Extent, PAGE};
use super::segment::OpenSegment;
use super::space::Reservation;

/// Limit on small records in progress per disk, which is also the capacity of the queue. These records hold memory, not
/// segments.
pub(super) const SMALL_WRITERS_PER_DISK_MAX: u32 = 1024;
/// Records are added to a batch until it has this many bytes.
const BATCH_BYTES_MAX: u64 = 4 << 20;
/// Space is allocated in steps of this size, unless the disk is too full.
const ALLOCATION_STEP_BYTES: u64 = 4 << 20;
/// Limit on queued requests to seal a segment.
const SEALS_WAITING_MAX: usize = 64;

pub(super) struct SmallRecord {
    pub(super) meta: RecordMeta,
    pub(super) layout: Layout,
    /// Whether to write the record through the page cache.
    pub(super) is_cached: bool,
    pub(super) payload: Vec<Bytes>,
    pub(super) length: u64,
    pub(super) checksums: Vec<u64>,
    pub(super) digest: Digest,
    pub(super) reservation: Reservation,
}

impl SmallRecord {
    const fn bytes(&self) -> u64 {
        self.layout.record_bytes(self.length)
    }
}

struct Request {
    record: SmallRecord,
    answer: oneshot::Sender<Result<Stored, Error>>,
}

impl Request {
    fn refuse(self, disk: &StoreDisk, error: Error) {
        disk.index.write(|content| content.writing.remove(&self.record.meta.replica));
        let _ = self.answer.send(Err(error));
    }
}

/// A durable batch.
struct Written {
    /// The position of each record.
    extents: Vec<Extent>,
    holes: Holes,
}

/// A handle to the task.
#[derive(Clone)]
pub(super) struct SmallRecordBatcher {
    requests: mpsc::Sender<Request>,
    seals: mpsc::Sender<SegmentId>,
}

impl SmallRecordBatcher {
    /// Starts the task that writes the small records of `disk` until `stop`.
    pub(super) fn start(disk: Arc<StoreDisk>, stop: Shutdown) -> (Self, JoinHandle<()>) {
        let (requests, inbox) = mpsc::channel(SMALL_WRITERS_PER_DISK_MAX as usize);
        let buffers = BufferPool::new(ByteCount::new(2 * BufferSize::Bulk.bytes() as u64));
        let task = Task { disk, buffers, segment: None };
        let (seals, to_seal) = mpsc::channel(SEALS_WAITING_MAX);
        (Self { requests, seals }, task::spawn(task.run(inbox, to_seal, stop)))
    }

    /// Asks the task to seal the segment `id` if that is the task's current segment. The request is dropped if the
    /// queue is full.
    pub(super) fn request_seal(&self, id: SegmentId) {
        let _ = self.seals.try_send(id);
    }

    /// Stores one record. The call itself queues the record; it is written even if the returned future is dropped. The
    /// queue has room for every small writer that the disk admits. Fails if the disk is full or poisoned by a failed
    /// fsync, or if the replica was dropped in the meantime.
    pub(super) fn store(&self, record: SmallRecord) -> impl Future<Output = Result<Stored, Error>> + Send + use<> {
        let (answer, answered) = oneshot::channel();
        let queued = self.requests.try_send(Request { record, answer });
        async move {
            queued.map_err(|_| Error::Closed)?;
            answered.await.map_err(|_| Error::Closed)?
        }
    }
}

struct Task {
    disk: Arc<StoreDisk>,
    buffers: BufferPool,
    segment: Option<OpenSegment>,
}

impl Task {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>, mut to_seal: mpsc::Receiver<SegmentId>, stop: Shutdown) {
        loop {
            let first = tokio::select! {
                biased;
                Some(id) = to_seal.recv() => {
                    if let Some(segment) = self.segment.take_if(|segment| segment.name.id == id) {
                        self.disk.seal(segment).await;
                    }
                    continue;
                }
                first = stop.guard(inbox.recv()) => first.flatten(),
            };
            let Some(first) = first else {
                return;
            };
            let mut bytes = first.record.bytes();
            let mut batch = vec![first];
            while bytes < BATCH_BYTES_MAX
                && let Ok(next) = inbox.try_recv()
            {
                bytes += next.record.bytes();
                batch.push(next);
            }
            batch.sort_by_key(|request| request.record.is_cached);
            let disk = Arc::clone(&self.disk);
            match refuse_while_hung(&disk, &mut inbox, self.write(&batch, bytes)).await {
                Ok(written) => self.index_and_acknowledge(batch, &written).await,
                Err(error) => self.refuse(batch, &error).await,
            }
            self.release_if_full().await;
        }
    }

    /// Writes and syncs a batch.
    async fn write(&mut self, batch: &[Request], bytes: u64) -> Result<Written, Error> {
        let mut segment = match self.segment.take() {
            Some(segment) => segment,
            None => self.disk.acquire().await?,
        };
        let outcome = self.write_to(&mut segment, batch, bytes).await;
        self.segment = Some(segment);
        outcome
    }

    async fn write_to(&self, segment: &mut OpenSegment, batch: &[Request], bytes: u64) -> Result<Written, Error> {
        match segment.allocate(bytes, ALLOCATION_STEP_BYTES).await {
            Err(Error::Disk(common::disk::Error::Full { .. })) => segment.allocate(bytes, 0).await?,
            outcome => outcome?,
        }
        let (mut extents, mut end) = (Vec::with_capacity(batch.len()), segment.position);
        let mut holes = Holes::default();
        for run in batch.chunk_by(|one, next| one.record.is_cached == next.record.is_cached) {
            let (start, mut parts) = (end, Vec::new());
            for Request { record, .. } in run {
                self.encode(&mut parts, record, segment, end);
                holes.find(end + record.layout.payload_at(), &record.payload);
                extents.push(Extent::between(end, end + record.bytes()).ok_or(Error::Closed)?);
                end += record.bytes();
            }
            segment.file.cache_writes(run.iter().any(|request| request.record.is_cached));
            holes.write_around(&segment.file, start, parts).await?;
        }
        fail::point("replica.stored:before");
        self.disk.free_holes(segment, &mut holes).await;
        segment.file.sync().await?;
        segment.position = end;
        Ok(Written { extents, holes })
    }

    fn encode(&self, parts: &mut Vec<Bytes>, record: &SmallRecord, segment: &OpenSegment, start: u64) {
        let place = segment.name.place(start);
        let header = Header {
            cluster: self.disk.owner.cluster,
            layout: record.layout,
            meta: record.meta.clone(),
            length_max: record.length,
            settled: segment.position,
        };
        let SmallRecord { meta, length, digest, checksums, .. } = record;
        let trailer = meta.trailer(record.layout, *length, *digest, checksums.clone());
        if record.layout == Layout::Bulk {
            parts.push(bulk_parts::header_page(&header, place));
            parts.extend(record.payload.iter().cloned());
            return bulk_parts::append_trailer(parts, &trailer, place);
        }
        // The buffer has room for the whole record.
        let mut buffer = self.buffers.take_or_allocate(record.bytes() as usize);
        let _ = buffer.extend(&header.encode(place));
        for part in &record.payload {
            let _ = buffer.extend(part);
        }
        buffer.pad(8);
        let _ = buffer.extend(&trailer.encode(place));
        buffer.pad(PAGE as usize);
        parts.push(buffer.freeze());
    }

    async fn index_and_acknowledge(&self, batch: Vec<Request>, written: &Written) {
        let Written { extents, holes } = written;
        let Some(segment) = self.segment.as_ref().map(|segment| segment.name.id) else {
            return;
        };
        let outcomes: Vec<Result<(), Error>> = self.disk.index.write(|content| {
            let entries = batch.iter().zip(extents).map(|(request, extent)| {
                let SmallRecord { meta, layout, length, .. } = &request.record;
                let place = (self.disk.number, segment, *extent);
                let entry = Entry::stored(meta, (*layout, *length), place);
                content.insert_record(meta.replica, entry, holes.bytes_within(extent.range()))
            });
            entries.collect()
        });
        fail::point("replica.stored:after");
        let dropped = outcomes.iter().any(Result::is_err);
        for ((request, outcome), extent) in batch.into_iter().zip(outcomes).zip(extents) {
            let SmallRecord { meta, length, digest, reservation, .. } = request.record;
            reservation.commit(extent.bytes(), holes.bytes_within(extent.range()));
            let stored = meta.stored(self.disk.owner.disk, length, digest);
            // The caller may have stopped waiting. It can still look the replica up.
            let _ = request.answer.send(outcome.map(|()| stored));
        }
        if dropped {
            reclaim::punch_dropped(&self.disk).await;
        }
    }

    async fn refuse(&mut self, batch: Vec<Request>, error: &Error) {
        if let Some(segment) = self.segment.take() {
            self.disk.seal(segment).await;
        }
        batch.into_iter().for_each(|request| request.refuse(&self.disk, error.duplicate()));
    }

    async fn release_if_full(&mut self) {
        if let Some(segment) = self.segment.take_if(|segment| self.disk.is_full_length(segment)) {
            self.disk.release(segment).await;
        }
    }
}

/// Awaits `writing`. While the disk hangs, refuses the waiting records, to free their memory for writes to other disks.
async fn refuse_while_hung<F: Future>(disk: &StoreDisk, inbox: &mut mpsc::Receiver<Request>, writing: F) -> F::Output {
    let mut writing = pin!(writing);
    loop {
        match disk.with_timeout(async { Ok(writing.as_mut().await) }).await {
            Ok(outcome) => return outcome,
            Err(error) => {
                while let Ok(request) = inbox.try_recv() {
                    request.refuse(disk, error.duplicate());
                }
            }
        }
    }
}
