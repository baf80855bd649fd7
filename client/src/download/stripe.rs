//! Reads a range of a coded chunk directly from its fragments.
//!
//! Any remainder is read from the chunk's listed copies, which are nodes that decode it, or from another
//! cluster. As with replicas, a node is late only while no bytes arrive from it, and hedges have a budget.
//!
//! Invariant (P10): a read holds at most one row and its parity, and no connection while it waits for the receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::NodeId;
use common::units::BLOCK_BYTES;
use futures::FutureExt;
use parking_lot::Mutex;
use proto::bulk::activity::{Activity, while_moving};
use proto::bulk::error::Error as DataError;
use proto::bulk::get::Get;
use proto::bulk::message::GetRequest;
use proto::bulk::pipeline::PIPELINED_BYTES_MAX;
use proto::erasure::{CELL_BYTES_MAX, Code, Layout, StripeReader};
use tokio::sync::mpsc;

use super::fetch::{CopyReader, ReadFailure, is_transient};
use super::manifest::{Chunk, ChunkCopy, CopyId};
use super::race::Frame;
use super::range::Extent;
use crate::busy_backoff::BusyBackoff;
use crate::error::Error;
use crate::routing::NodeProblem;

/// How many hedge delays all queried nodes may be silent, if another cluster has the chunk.
const SILENT_DELAYS_MAX: u32 = 4;
/// A pool never evicts a pipeline, so pipelines are used only while it has fewer connections than this.
const PIPELINING_CONNECTIONS_MAX: usize = 96;
/// How often fragments are read again without progress, after expired grants or busy nodes.
const STRIPE_RETRIES_MAX: u32 = 3;
const BLOCK: u64 = BLOCK_BYTES as u64;

impl CopyReader {
    /// Like [`CopyReader::read_copies`], but tries the fragments of a coded chunk first, unless a copy is distrusted.
    pub(crate) async fn read_range<L>(
        &self,
        mut chunk: Arc<Chunk>,
        mut left: Extent,
        distrusted: &[CopyId],
        out: &mpsc::Sender<Frame>,
        locate: impl Fn(Arc<Chunk>) -> L,
    ) -> Result<Vec<ChunkCopy>, ReadFailure>
    where
        L: Future<Output = Result<Arc<Chunk>, Error>>,
    {
        let settings = &self.router.settings;
        let (mut served, mut busy, mut retries) = (Vec::new(), BusyBackoff::new(), 0);
        while let Some(code) = chunk.code.filter(|_| distrusted.is_empty()) {
            let (read, start) = (StripeRead::new(self, &chunk, code), left.start);
            let errors = read.run(&mut left, out).boxed().await?;
            if left.start > start {
                served.extend(read.served());
                (busy, retries) = (BusyBackoff::new(), 0);
            }
            if left.length() == 0 {
                return Ok(served);
            }
            let wait = match errors.iter().filter(|error| is_transient(error)).map(DataError::retry_after).max() {
                Some(floor) => busy.next_delay(settings, floor),
                None => errors.iter().any(|error| error.kind() == Kind::Stale).then_some(Duration::ZERO),
            };
            let Some(wait) = wait.filter(|_| retries < STRIPE_RETRIES_MAX) else { break };
            retries += 1;
            settings.seams.clock.sleep(wait).await;
            chunk = locate(chunk).await?;
        }
        served.extend(self.read_copies(chunk, left, distrusted, out, locate).await?);
        Ok(served)
    }
}

/// One attempt to read a range from the fragments that a manifest lists.
struct StripeRead<'a> {
    reader: &'a CopyReader,
    chunk: &'a Chunk,
    layout: Layout,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The unanswered requests of this step, with their connection once they have one.
    pending: BTreeMap<NodeId, Option<Activity>>,
    /// The nodes that caused a hedge in this step, and have not answered since.
    late: BTreeSet<NodeId>,
    failed: BTreeSet<NodeId>,
    served: BTreeSet<NodeId>,
}

impl<'a> StripeRead<'a> {
    fn new(reader: &'a CopyReader, chunk: &'a Chunk, code: Code) -> Self {
        Self { reader, chunk, layout: Layout { code, length: chunk.length }, state: Mutex::default() }
    }

    /// Sends `left` to `out`, and advances it. If bytes are left, returns the errors that stopped the read.
    async fn run(&self, left: &mut Extent, out: &mpsc::Sender<Frame>) -> Result<Vec<DataError>, Error> {
        let budget_bytes = left.length().max(CELL_BYTES_MAX);
        while left.length() > 0 {
            match self.read_step(*left, budget_bytes).await {
                Ok(pieces) => {
                    for bytes in pieces {
                        self.reader.forward_frame(Frame { offset: left.start, bytes }, left, out).await?;
                    }
                }
                Err(errors) => return Ok(errors.into_iter().flatten().collect()),
            }
        }
        Ok(Vec::new())
    }

    /// The fragments that sent data.
    fn served(&self) -> Vec<ChunkCopy> {
        let state = self.state.lock();
        self.chunk.fragment_copies().filter(|copy| state.served.contains(&copy.target.node)).cloned().collect()
    }

    /// Reads the start of `left`. The error of a fragment that is not listed is `None`.
    async fn read_step(&self, left: Extent, budget_bytes: u64) -> Result<Vec<Bytes>, Vec<Option<DataError>>> {
        let (router, health) = (&self.reader.router, &self.chunk.cluster.health);
        let (clock, patience) = (&router.settings.seams.clock, health.hedge_delay());
        let mut avoided_nodes = self.chunk.cluster.avoided_nodes(NodeProblem::Late, clock.now());
        avoided_nodes.extend(&self.state.lock().failed);
        let best = |number: u32| {
            let copies = self.chunk.fragments.iter().filter(|(listed, _)| *listed == number);
            copies.map(|(_, copy)| (copy.penalty(&avoided_nodes), copy)).min_by_key(|(penalty, _)| *penalty)
        };
        let avoided = (0..self.layout.code.width()).filter(|number| !matches!(best(*number), Some((0, _)))).collect();
        let wanted = left.start..step_end(self.layout, left, budget_bytes, &avoided);
        let fetch = |number, range| {
            let best = best(number);
            async move { self.fetch(best.ok_or(None)?.1, range).await.map_err(Some) }
        };
        let mut received = None;
        let may_hedge = || {
            let state = &mut *self.state.lock();
            let is_late = received.replace(state.received()) == Some(state.received()) && health.take_hedge();
            state.late.extend(state.pending.keys().filter(|_| is_late));
            is_late
        };
        // It takes two checks to see that nothing has arrived.
        let mut stripe = StripeReader { layout: self.layout, avoided, patience: patience / 2, clock: clock.clone() };
        let reading = stripe.read_with(wanted, fetch, may_hedge, |length| router.buffers.lease_exactly(length));
        let read = if self.reader.has_other_cluster(self.chunk) {
            let limit = patience * SILENT_DELAYS_MAX;
            while_moving(clock, limit, || self.state.lock().received(), reading, || {}).await
        } else {
            Some(reading.await)
        };
        let mut state = self.state.lock();
        state.pending.clear();
        let late = std::mem::take(&mut state.late);
        for copy in self.chunk.fragment_copies().filter(|copy| late.contains(&copy.target.node)) {
            copy.cluster.avoid(&copy.target, NodeProblem::Late, clock.now());
        }
        read.unwrap_or(Err(Vec::new()))
    }

    /// Reads `range` of a fragment, and records the outcome.
    async fn fetch(&self, copy: &ChunkCopy, range: Range<u64>) -> Result<Bytes, DataError> {
        let (clock, node) = (&self.reader.router.settings.seams.clock, copy.target.node);
        let began = clock.now();
        self.state.lock().pending.insert(node, None);
        let blocks = range.start / BLOCK * BLOCK..range.end.next_multiple_of(BLOCK).min(self.layout.fragment_bytes());
        let request = GetRequest {
            grant: copy.grant.to_vec(),
            attempt: copy.attempt,
            offset: blocks.start,
            length: blocks.end - blocks.start,
            trace: Some(self.reader.router.trace),
        };
        let received = match self.get_pipelined(copy, &request).await {
            Ok(Some(bytes)) => Ok(bytes),
            // Another request may have broken the shared connection.
            Ok(None) | Err(DataError::Broken { .. }) => self.get(copy, &request).await,
            Err(error) => Err(error),
        };
        match &received {
            Ok(_) => copy.cluster.health.record_response(node, clock.now().since(began), clock.now()),
            Err(DataError::Failed(failure)) if failure.kind == Kind::Stale => {}
            Err(error) => drop(self.reader.report_failure(self.chunk, copy, error)),
        }
        let state = &mut *self.state.lock();
        state.pending.remove(&node);
        state.late.remove(&node);
        if received.is_ok() { &mut state.served } else { &mut state.failed }.insert(node);
        Ok(received?.slice((range.start - blocks.start) as usize..(range.end - blocks.start) as usize))
    }

    /// Reads a whole small fragment. Returns `None` if the request needs a connection of its own.
    async fn get_pipelined(&self, copy: &ChunkCopy, request: &GetRequest) -> Result<Option<Bytes>, DataError> {
        let (router, pool) = (&self.reader.router, &copy.cluster.pool);
        let is_small = request.length == self.layout.fragment_bytes() && request.length <= PIPELINED_BYTES_MAX as u64;
        if !is_small || !router.descriptors.allows_pipelines() || pool.connections() >= PIPELINING_CONNECTIONS_MAX {
            return Ok(None);
        }
        let pipeline = pool.pipeline_for_gets(&copy.target).await?;
        self.state.lock().pending.insert(copy.target.node, Some(pipeline.activity().clone()));
        let (clock, limit) = (&router.settings.seams.clock, router.settings.limits.data_stall_timeout);
        Ok(clock.timeout(limit, pipeline.get(request.clone())).await.transpose()?.map(|fragment| fragment.data))
    }

    async fn get(&self, copy: &ChunkCopy, request: &GetRequest) -> Result<Bytes, DataError> {
        let (node, connection) = (copy.target.node, copy.cluster.pool.connection(&copy.target).await?);
        self.state.lock().pending.insert(node, Some(connection.activity().clone()));
        let mut get = Get::begin(connection, request).await?;
        let mut buffer = self.reader.router.buffers.lease_exactly(request.length as usize);
        let filled = get.read_to_end(buffer.as_mut()).await?;
        if filled as u64 != request.length {
            let block = ((request.offset + filled as u64) / BLOCK) as u32;
            return Err(DataError::Corrupt { node, attempt: copy.attempt, block });
        }
        Ok(buffer.freeze(filled))
    }
}

impl State {
    /// A number that changes whenever bytes arrive for a pending request.
    fn received(&self) -> u64 {
        self.pending.values().flatten().map(Activity::read).fold(0, u64::wrapping_add)
    }
}

/// Where the next step through `left` ends. A step reads the same range of every fragment that it asks, so a part of a
/// long cell is a step of its own. If a row is too long for `budget_bytes`, its `avoided` cells are decoded in slices.
fn step_end(layout: Layout, left: Extent, budget_bytes: u64, avoided: &BTreeSet<u32>) -> u64 {
    let row = layout.row_at(left.start);
    let (data, mut end) = (u64::from(layout.code.data()), left.end.min(row.in_chunk.end));
    if data * row.cell_bytes() <= CELL_BYTES_MAX {
        return end;
    }
    let number_at = |offset: u64| ((offset - row.in_chunk.start) / row.cell_bytes()) as u32;
    let first = row.content_of(number_at(left.start));
    if data * row.cell_bytes() > 2 * budget_bytes {
        match avoided.range(number_at(left.start)..).next().map(|number| row.content_of(*number)) {
            Some(cell) if cell == first => end = end.min(left.start + budget_bytes / data / BLOCK * BLOCK),
            Some(cell) => end = end.min(cell.start),
            None => {}
        }
    }
    if left.start > first.start || end <= first.end {
        end.min(first.end)
    } else if end < row.in_chunk.end {
        row.content_of(number_at(end)).start
    } else {
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_follow_cells_and_the_memory_budget() {
        let layout = Layout { code: Code::new(4, 2).unwrap(), length: 8200 << 10 };
        let ends_kib = |kib: Range<u64>, avoided: &[u32]| {
            let (mut left, mut ends) = (Extent { start: kib.start << 10, end: kib.end << 10 }, Vec::new());
            let budget_bytes = left.length().max(CELL_BYTES_MAX);
            while left.length() > 0 {
                left.start = step_end(layout, left, budget_bytes, &avoided.iter().copied().collect());
                ends.push(left.start >> 10);
            }
            ends
        };
        assert_eq!(ends_kib(0..8200, &[0, 2]), [4096, 8192, 8200]);
        assert_eq!(ends_kib(1000..3100, &[]), [1024, 3072, 3100]);
        assert_eq!(ends_kib(1024..2048, &[0, 5]), [2048]);
        assert_eq!(ends_kib(1024..2048, &[1]), [1280, 1536, 1792, 2048]);
        assert_eq!(ends_kib(8193..8199, &[1]), [8199]);
    }
}
