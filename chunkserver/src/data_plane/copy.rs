//! Copies a chunk to a disk of this node. If no source is intact, combines the intact blocks of all sources, which may
//! include a damaged replica on this node.
//!
//! Invariant (P1, P3): every block is verified against the client's checksum when it arrives, and again by the store.
//! The copy is not complete until it is durable and has been read back from the medium, because the leader may then
//! drop the damaged replica that the copy replaces. Copies take their memory from the budget for puts from other nodes.
//! In that budget all copies count as one principal, so they neither starve uploads nor wait for memory indefinitely.

use std::collections::VecDeque;
use std::time::Duration;

use common::disk::buffer::AlignedBuf;
use common::error::Kind;
use common::ids::{Digest, DiskId, NodeId};
use common::units::BLOCK_BYTES;
use futures::stream::BoxStream;
use futures::{TryFutureExt, TryStreamExt};
use prost::bytes::Bytes;
use proto::bulk::blocks;
use proto::bulk::error::Error as PeerError;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::{Failure, GetRequest};
use proto::bulk::pipeline::PIPELINED_BYTES_MAX;
use proto::error::ErrorCode;

use super::copy_pace::Work;
use super::server::{BufferReservation, DataPlane, failure};
use super::write::with_finish_timeout;
use chunkstore::error::Error as StoreError;
use chunkstore::record::{RecordMeta, Stored};
use chunkstore::writer::{Begun, Writer};

/// A copy that the leader has planned.
#[derive(Clone, Debug)]
pub(crate) struct PlannedCopy {
    pub(crate) meta: RecordMeta,
    pub(crate) disk: DiskId,
    pub(crate) length: u64,
    pub(crate) digest: Digest,
    /// The source nodes with a grant for each, best first.
    pub(crate) sources: Vec<(NodeId, Bytes)>,
    /// Whether the content can also be computed, because its chunk has fragments.
    pub(crate) has_stripe: bool,
}

/// The content of a copy from its first byte, in whole blocks. It is verified only when the stream ends.
type Computed = BoxStream<'static, Result<Bytes, Failure>>;

impl PlannedCopy {
    /// Builds the request for the chunk's bytes from `offset` onwards.
    fn request(&self, grant: &Bytes, offset: u64) -> GetRequest {
        let attempt = self.meta.replica.attempt();
        GetRequest { grant: grant.to_vec(), attempt, offset, length: self.length - offset, trace: None }
    }
}

const GRACE: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// The time after which a copy of `length` bytes fails: 18 min for 64 MiB.
pub(crate) fn duration_max(length: u64) -> Duration {
    GRACE + Duration::from_secs(length / BYTES_PER_SECOND_MIN)
}

/// Makes the copy, from `computed` if its sources fail. Returns when it is durable.
pub(crate) async fn copy(plane: &DataPlane, copy: &PlannedCopy, computed: Option<Computed>) -> Result<Stored, Failure> {
    let limit = duration_max(copy.length);
    let copied = plane.clock().timeout(limit, Box::pin(copy_chunk(plane, copy, computed))).await;
    copied.unwrap_or_else(|| Err(failure::too_slow(plane.me(), format!("the copy took longer than {limit:?}"))))
}

async fn copy_chunk(plane: &DataPlane, copy: &PlannedCopy, computed: Option<Computed>) -> Result<Stored, Failure> {
    let of_store = |error: StoreError| failure::from_store_error(plane.me(), &error);
    let window = plane.admit_copy(copy.length).await?;
    let beginning = plane.store().begin(copy.meta.clone(), copy.length, Some(copy.disk));
    let mut writer = match await_store(plane, beginning).await? {
        Begun::Writing(writer) => writer,
        // The copy already exists, but the leader does not know that yet.
        Begun::Stored(stored) => return Ok(stored),
    };
    let mut transfer = Transfer { plane, copy, window: &window, writer: &mut writer };
    if let Err(failure) = transfer.fetch_from_sources().await {
        transfer.append_computed(computed.ok_or(failure)?).await?;
    }
    let stored = await_store(plane, writer.finish(copy.digest)).await?;
    let verifying = plane.store().verify(copy.meta.replica);
    plane.copy_pace().step(plane.clock(), copy.disk, Work::Other, verifying).await.map_err(of_store)?;
    plane.counters().copied_bytes.inc_by(stored.length);
    Ok(stored)
}

/// Limits an operation of the store to `finish_timeout`.
fn await_store<T>(
    plane: &DataPlane,
    work: impl Future<Output = Result<T, StoreError>>,
) -> impl Future<Output = Result<T, Failure>> {
    let me = plane.me();
    with_finish_timeout(plane, me, work.map_err(move |error| failure::from_store_error(me, &error)))
}

struct Transfer<'a> {
    plane: &'a DataPlane,
    copy: &'a PlannedCopy,
    window: &'a BufferReservation,
    writer: &'a mut Writer,
}

impl Transfer<'_> {
    /// Appends the part of `computed` that `writer` lacks.
    async fn append_computed(&mut self, mut computed: Computed) -> Result<(), Failure> {
        let Self { plane, copy, .. } = *self;
        let mut skipped = self.writer.length() as usize;
        loop {
            let step = async {
                let Some(mut frame) = computed.try_next().await? else { return Ok(false) };
                skipped -= frame.split_to(skipped.min(frame.len())).len();
                if !frame.is_empty() {
                    let first_block = (self.writer.length() / BLOCK_BYTES as u64) as u32;
                    let checksums = blocks::checksums(copy.meta.replica.attempt(), first_block, &frame);
                    let storing = self.writer.append(AlignedBuf::copied_from(&frame).freeze(), &checksums);
                    await_store(plane, storing).await?;
                }
                Ok::<_, Failure>(true)
            };
            if !plane.copy_pace().step(plane.clock(), copy.disk, Work::Other, step).await? {
                return Ok(());
            }
        }
    }

    /// Appends the whole chunk to `writer`. Each source continues where the previous one stopped. A source that stopped
    /// at a damaged block is asked again once another has supplied that block.
    async fn fetch_from_sources(&mut self) -> Result<(), Failure> {
        let Self { plane, copy, .. } = *self;
        let me = plane.me();
        let mut last = Failure::new(me, Kind::NotFound, ErrorCode::NoSource, "no node has a copy to read");
        let mut sources: VecDeque<&(NodeId, Bytes)> = copy.sources.iter().collect();
        sources.make_contiguous().sort_by_cached_key(|source| plane.is_cut_off_from(source.0));
        let mut damaged = Vec::new();
        while let Some(source) = sources.pop_front() {
            let node = source.0;
            let offset = self.writer.length();
            let Err(failure) = Box::pin(self.fetch_rest(node, &source.1)).await else {
                return Ok(());
            };
            // If this node itself refuses the copy, another source does not help.
            if failure.node == me && node != me {
                return Err(failure);
            }
            let code = failure.code.as_str();
            tracing::debug!(replica = %copy.meta.replica, %node, code, "cannot copy from a node");
            if self.writer.length() > offset {
                sources.extend(std::mem::take(&mut damaged));
            }
            if failure.kind == Kind::Corrupt {
                damaged.push(source);
            }
            last = failure;
        }
        Err(last)
    }

    /// Appends the rest of the chunk to `writer`, as far as `node` can supply it.
    async fn fetch_rest(&mut self, node: NodeId, grant: &Bytes) -> Result<(), Failure> {
        if self.copy.length <= PIPELINED_BYTES_MAX as u64 && self.writer.length() == 0 {
            match self.fetch_small(node, grant).await {
                // The shared connection carries only whole chunks, so fetch a damaged chunk over a dedicated one.
                Err(failure) if failure.kind == Kind::Corrupt => {}
                outcome => return outcome,
            }
        }
        self.fetch(node, grant).await
    }

    /// Appends a small chunk to `writer`. All small copies from `node` share one connection, and their requests are
    /// sent in batches.
    async fn fetch_small(&mut self, node: NodeId, grant: &Bytes) -> Result<(), Failure> {
        let Self { plane, copy, .. } = *self;
        let me = plane.me();
        let target = plane.target(node)?;
        let getting = async {
            let chunk = async { plane.peers().pipeline_for_gets(&target).await?.get(copy.request(grant, 0)).await };
            chunk.await.map_err(|error| failure::from_delegate_error(me, error))
        };
        let step = async {
            let chunk = with_finish_timeout(plane, node, Box::pin(getting)).await?;
            await_store(plane, self.writer.append(chunk.data, &chunk.checksums)).await
        };
        plane.copy_pace().step(plane.clock(), copy.disk, Work::Other, step).await
    }

    /// Appends the rest of the chunk to `writer`, over a dedicated connection.
    async fn fetch(&mut self, node: NodeId, grant: &Bytes) -> Result<(), Failure> {
        let Self { plane, copy, window, .. } = *self;
        let me = plane.me();
        let of_peer = |error: PeerError| failure::from_delegate_error(me, error);
        let mut connection = plane.peers().connection(&plane.target(node)?).await.map_err(of_peer)?;
        let offset = self.writer.length();
        if !offset.is_multiple_of(BLOCK_BYTES as u64) {
            return Err(failure::malformed(node, "the received data ends in the middle of a block"));
        }
        let frame_bytes = usize::try_from(copy.length).map_or(DATA_BYTES_MAX, |length| length.min(DATA_BYTES_MAX));
        let mut get = connection.get(&copy.request(grant, offset)).await.map_err(of_peer)?;
        // Do not wait for another buffer after the last block, because the store may still hold all of them.
        while self.writer.length() < copy.length {
            let mut buffer = window.take().await;
            let kind =
                if copy.length - self.writer.length() >= DATA_BYTES_MAX as u64 { Work::FullFrame } else { Work::Other };
            let step = async {
                let room = buffer
                    .prefix_mut(frame_bytes)
                    .ok_or_else(|| failure::malformed(me, "the buffer is too small for a frame"))?;
                let Some(received) = get.next(room).await.map_err(of_peer)? else {
                    return Err(failure::malformed(node, "the chunk is shorter than its recorded length"));
                };
                let mut bytes = buffer.freeze(received.length);
                // Frames are short near damaged blocks. The store collects 1 MiB before it writes, so short frames
                // would use up all reserved buffers. Move such a frame out of its reserved buffer.
                if received.length < frame_bytes && self.writer.length() + (received.length as u64) < copy.length {
                    bytes = AlignedBuf::copied_from(&bytes).freeze();
                }
                let storing = async {
                    self.writer.append(bytes, &received.checksums).await?;
                    // The step must include the disk write, because the throttling pause is proportional to the
                    // step's duration.
                    if plane.copy_pace().are_users_active(plane.clock().now()) {
                        self.writer.flush().await?;
                    }
                    Ok(())
                };
                await_store(plane, storing).await
            };
            plane.copy_pace().step(plane.clock(), copy.disk, kind, step).await?;
        }
        match get.next(&mut []).await.map_err(of_peer)? {
            None => Ok(()),
            Some(_) => Err(failure::malformed(node, "the chunk is longer than its recorded length")),
        }
    }
}
