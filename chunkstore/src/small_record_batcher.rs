//! Group commit for the small records of one disk: one task writes all waiting records with one write and one sync.
//!
//! Invariant: a batch is durable before any of its records is entered in the index or acknowledged, and the next batch
//! begins only after that. So in the batcher's segment, as in every other, all writes before the last one are durable
//! ([`super::segment`]).

use std::sync::Arc;

use bytes::Bytes;
use common::disk::buffer::{AlignedBuf, BufferPool, BufferSize};
use common::fail;
use common::ids::Digest;
use common::shutdown::Shutdown;
use common::units::ByteCount;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::disk::StoreDisk;
use super::error::Error;
use super::index::{Entry, SegmentId};
use super::reclaim;
use super::record::{Header, Layout, RecordMeta, Stored};
use super::schema::{Extent, PAGE};
use super::segment::OpenSegment;
use super::space::Reservation;

/// Limit on small records in progress per disk, which is also the capacity of the queue. These records hold memory, not
/// segments.
pub(super) const SMALL_WRITERS_PER_DISK_MAX: u32 = 1024;
/// Records are added to a batch until it has this many bytes. The last record may overshoot this limit, so the buffer
/// must have room for one more record.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// Space is allocated in steps of this size, unless the disk is too full.
const ALLOCATION_STEP_BYTES: u64 = 4 << 20;
/// Queued requests to seal a segment.
const SEALS_WAITING_MAX: usize = 64;

pub(super) struct SmallRecord {
    pub(super) meta: RecordMeta,
    pub(super) payload: Vec<Bytes>,
    pub(super) length: u64,
    pub(super) checksums: Vec<u64>,
    pub(super) digest: Digest,
    pub(super) reservation: Reservation,
}

impl SmallRecord {
    const fn bytes(&self) -> u64 {
        Layout::Packed.record_bytes(self.length)
    }
}

struct Request {
    record: SmallRecord,
    answer: oneshot::Sender<Result<Stored, Error>>,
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
        (Self { requests, seals }, tokio::spawn(task.run(inbox, to_seal, stop)))
    }

    /// Asks the task to seal the segment `id` if that is the task's current segment. The request is dropped if the
    /// queue is full.
    pub(super) fn request_seal(&self, id: SegmentId) {
        let _ = self.seals.try_send(id);
    }

    /// Stores one record. The call itself queues the record; it is written even if the returned future is dropped. The
    /// queue has room for every small writer that the disk admits. Fails if the disk is full or poisoned, or if the
    /// replica was dropped in the meantime.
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
            match self.write(&batch, bytes).await {
                Ok(extents) => self.enter(batch, &extents).await,
                Err(error) => self.refuse(batch, &error).await,
            }
            self.release_if_full().await;
        }
    }

    /// Writes and syncs a batch. Returns the position of each record.
    async fn write(&mut self, batch: &[Request], bytes: u64) -> Result<Vec<Extent>, Error> {
        let mut segment = match self.segment.take() {
            Some(segment) => segment,
            None => self.disk.acquire().await?,
        };
        let outcome = self.write_to(&mut segment, batch, bytes).await;
        self.segment = Some(segment);
        outcome
    }

    async fn write_to(&self, segment: &mut OpenSegment, batch: &[Request], bytes: u64) -> Result<Vec<Extent>, Error> {
        match segment.allocate(bytes, ALLOCATION_STEP_BYTES).await {
            Err(Error::Disk(common::disk::Error::Full { .. })) => segment.allocate(bytes, 0).await?,
            outcome => outcome?,
        }
        let size = BufferSize::fitting(usize::try_from(bytes).unwrap_or(usize::MAX)).ok_or(Error::Closed)?;
        let mut buffer = self.buffers.take(size).await;
        let mut extents = Vec::with_capacity(batch.len());
        for request in batch {
            let start = segment.position + buffer.len() as u64;
            self.encode(&mut buffer, &request.record, segment, start);
            let end = segment.position + buffer.len() as u64;
            let extent = Extent::between(start, end);
            extents.push(extent.ok_or(Error::Closed)?);
        }
        let end = segment.position + buffer.len() as u64;
        segment.file.write(segment.position, vec![buffer.freeze()]).await?;
        fail::point("replica.stored:before");
        segment.file.sync().await?;
        segment.position = end;
        Ok(extents)
    }

    fn encode(&self, buffer: &mut AlignedBuf, record: &SmallRecord, segment: &OpenSegment, start: u64) {
        let place = segment.name.place(start);
        let header = Header {
            cluster: self.disk.owner.cluster,
            layout: Layout::Packed,
            meta: record.meta.clone(),
            length_max: record.length,
            settled: segment.position,
        };
        let SmallRecord { meta, length, digest, checksums, .. } = record;
        let trailer = meta.trailer(Layout::Packed, *length, *digest, checksums.clone());
        // The buffer has room: its size is the sum of the records' lengths.
        let _ = buffer.extend(&header.encode(place));
        for part in &record.payload {
            let _ = buffer.extend(part);
        }
        buffer.pad(8);
        let _ = buffer.extend(&trailer.encode(place));
        buffer.pad(PAGE as usize);
    }

    async fn enter(&self, batch: Vec<Request>, extents: &[Extent]) {
        let Some(segment) = self.segment.as_ref().map(|segment| segment.name.id) else {
            return;
        };
        let outcomes: Vec<Result<(), Error>> = self.disk.index.write(|content| {
            let entries = batch.iter().zip(extents).map(|(request, extent)| {
                let SmallRecord { meta, length, .. } = &request.record;
                let place = (self.disk.number, segment, *extent);
                content.enter(meta.replica, Entry::stored(meta, (Layout::Packed, *length), place))
            });
            entries.collect()
        });
        fail::point("replica.stored:after");
        let dropped = outcomes.iter().any(Result::is_err);
        for (request, outcome) in batch.into_iter().zip(outcomes) {
            let SmallRecord { meta, length, digest, reservation, .. } = request.record;
            reservation.keep(Layout::Packed.record_bytes(length));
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
        self.disk.index.write(|content| {
            for request in &batch {
                content.writing.remove(&request.record.meta.replica);
            }
        });
        for request in batch {
            let _ = request.answer.send(Err(error.shared()));
        }
    }

    async fn release_if_full(&mut self) {
        if let Some(segment) = self.segment.take_if(|segment| self.disk.is_full_length(segment)) {
            self.disk.release(segment).await;
        }
    }
}
