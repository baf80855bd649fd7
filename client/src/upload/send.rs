//! Sends several chunks in parallel, and retries each until it is stored or its retry budget is spent.
//!
//! Invariant: if sending a chunk to a node fails, the chunk is not sent to that node again while the cluster has other
//! nodes. Later chunks avoid a failed node for a while. A busy node does not count as failed: the client retries it, or
//! another node, until [`BusyBackoff`] expires. This module only collects receipts by chunk index, and does not seal
//! the upload.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::NodeId;
use common::retry::Schedule;
use futures::stream;
use proto::bulk::error::Error as DataError;
use proto::bulk::receipt::Receipt;
use proto::error::{ErrorCode, RpcError};

use super::checkpoint::Checkpoint;
use super::plan_cache::{Plan, PlanCache};
use super::plans::{self, PlannerHandle};
use super::put::{PutError, put};
use super::session::OpenedUpload;
use super::source::chunk::ChunkEnd;
use super::source::content::Content;
use super::source::queue::{ChunkJob, ChunkQueue};
use crate::busy_backoff::BusyBackoff;
use crate::download::BaseVersion;
use crate::error::Error;
use crate::pace::run_paced;
use crate::progress::Progress;
use crate::routing::NodeProblem;

/// The backoff between attempts at one chunk. [`crate::Limits::chunk_tries_max`] limits their number.
const CHUNK_RETRY: Schedule =
    Schedule { first: Duration::from_millis(50), longest: Duration::from_secs(2), tries_max: u32::MAX };
/// How long a refusal by a quota waits for the rest of a stream's chunk, so that it can name the size.
const CHUNK_END_WAIT: Duration = Duration::from_secs(1);

/// A stored chunk.
#[derive(Clone)]
pub(super) struct AckedChunk {
    pub(super) receipt: Receipt,
    pub(super) end: ChunkEnd,
    /// True if this call sent the chunk, false if an earlier call did.
    pub(super) is_sent: bool,
}

/// How a chunk became part of the upload.
enum ChunkOutcome {
    Stored(AckedChunk),
    Kept(ChunkEnd),
}

/// The context for sending chunks, shared by the tasks of one upload.
#[derive(Clone)]
pub(super) struct ChunkSender {
    pub(super) session: Arc<OpenedUpload>,
    pub(super) plans: PlannerHandle,
    pub(super) progress: Progress,
    pub(super) checkpoint: Checkpoint,
    /// Receipts of an earlier process, by chunk index. Chunks with the same content are not sent again.
    pub(super) known: Arc<BTreeMap<u32, Receipt>>,
    /// The version that an update replaces. Chunks with the same digest are reused instead of sent.
    pub(super) base: Option<Arc<BaseVersion>>,
}

/// The chunks stored so far, by index.
#[derive(Default)]
pub(super) struct StoredChunks {
    pub(super) stored: BTreeMap<u32, AckedChunk>,
    /// The chunks that are reused from the previous version. No index is in both `stored` and `kept`.
    pub(super) kept: BTreeMap<u32, ChunkEnd>,
}

impl StoredChunks {
    /// The lengths of the chunks that this call sent. A chunk that was sent several times counts once.
    pub(super) fn sent_lengths(&self) -> impl Iterator<Item = u64> + '_ {
        let sent = self.stored.values().filter(|stored| stored.is_sent);
        sent.map(|stored| stored.end.length)
    }

    /// The lengths and digests of all chunks, by index.
    pub(super) fn ends(&self) -> BTreeMap<u32, ChunkEnd> {
        self.stored.iter().map(|(index, stored)| (*index, stored.end)).chain(self.kept.clone()).collect()
    }

    /// Removes a chunk that must be sent again.
    pub(super) fn remove(&mut self, index: u32) -> Option<ChunkEnd> {
        self.stored.remove(&index).map(|stored| stored.end).or_else(|| self.kept.remove(&index))
    }

    /// Combines the stored chunks into the file's content; `None` if a chunk is missing.
    pub(super) fn content(&self) -> Option<Content> {
        let ends = self.ends();
        let count = u32::try_from(ends.len()).ok()?;
        if !ends.keys().copied().eq(0..count) {
            return None;
        }
        Content::from_chunks(&ends.into_values().collect::<Vec<_>>())
    }
}

impl ChunkSender {
    /// A context for chunks that the caller supplies one by one.
    pub(super) fn new(session: &Arc<OpenedUpload>, cache: PlanCache) -> Self {
        Self {
            session: Arc::clone(session),
            plans: plans::start(session, cache),
            progress: Progress::new(),
            checkpoint: Checkpoint::new(),
            known: Arc::default(),
            base: None,
        }
    }

    /// A copy of this context for a file that now has `size` bytes, with new plans for all chunks except those in
    /// `stored`.
    pub(super) fn with_new_plans(&self, size: u64, stored: BTreeSet<u32>) -> Self {
        let ahead = self.session.router.settings.limits.plans_ahead_max;
        let cache = PlanCache::new(self.session.chunk_bytes, Some(size), ahead, stored);
        let plans = plans::start(&self.session, cache);
        Self { plans, known: Arc::default(), base: None, ..self.clone() }
    }

    /// Sends all chunks of `jobs`, adds them to `chunks`, and returns their number. The first error aborts the tasks
    /// in flight.
    pub(super) async fn send_all(&self, jobs: ChunkQueue, chunks: &mut StoredChunks) -> Result<usize, Error> {
        let settings = &self.session.router.settings;
        let jobs = stream::unfold(jobs, async |mut jobs: ChunkQueue| Some((jobs.next().await?, jobs)));
        let store = |job| {
            let sending = self.clone();
            async move { sending.store(job).await }
        };
        let mut count = 0;
        let done = |(index, added): (u32, ChunkOutcome)| {
            self.progress.record_chunk_done();
            count += 1;
            match added {
                ChunkOutcome::Stored(stored) => {
                    self.checkpoint.add(index, &stored.receipt);
                    let sent = if stored.is_sent { stored.end.length } else { 0 };
                    chunks.stored.insert(index, stored);
                    sent
                }
                ChunkOutcome::Kept(end) => {
                    chunks.kept.insert(index, end);
                    0
                }
            }
        };
        let most = settings.limits.upload_chunks_in_flight_max;
        run_paced(&settings.seams.clock, &self.session.router.extra_chunks, most, jobs, store, done).await?;
        Ok(count)
    }

    async fn store(&self, job: ChunkJob) -> Result<(u32, ChunkOutcome), Error> {
        if let Some(receipt) = self.known.get(&job.index) {
            let end = job.source.compute_digests().await?;
            let statement = &receipt.statement;
            if statement.digest == end.digest && statement.length == end.length {
                self.progress.record_reused(end.length);
                let stored = AckedChunk { receipt: receipt.clone(), end, is_sent: false };
                return Ok((job.index, ChunkOutcome::Stored(stored)));
            }
        } else if let Some(digest) = self.base.as_ref().and_then(|base| base.digests.get(job.index as usize)) {
            let end = job.source.compute_digests().await?;
            if end.digest == *digest {
                self.progress.record_reused(end.length);
                return Ok((job.index, ChunkOutcome::Kept(end)));
            }
        }
        let stored = self.send_or_explain(&job).await?;
        Ok((job.index, ChunkOutcome::Stored(stored)))
    }

    /// A chunk of a stream is planned with the largest length, so that it can be sent while it is read. If the disks
    /// have no room for that, its real length may still fit (P8).
    async fn plan(&self, job: &ChunkJob, avoid: Vec<NodeId>) -> Result<Plan, Error> {
        let refusal = match self.plans.plan(job.index, avoid.clone(), None).await {
            Err(error) if error.error_code() == ErrorCode::NoSpace => error,
            planned => return planned,
        };
        let length = match job.source.length_hint() {
            Some(length) => length,
            None => job.source.compute_digests().await?.length,
        };
        if length == self.session.chunk_bytes {
            return Err(refusal);
        }
        self.plans.plan(job.index, avoid, Some(length)).await
    }

    /// Like [`ChunkSender::send`], but a chunk beyond the ticket's limit fails with the refusal of the quota.
    pub(super) async fn send_or_explain(&self, job: &ChunkJob) -> Result<AckedChunk, Error> {
        let error = match self.send(job).await {
            Err(error) if error.error_code() == ErrorCode::OverReservation => error,
            sent => return sent,
        };
        if job.source.length_hint().is_none() {
            let clock = &self.session.router.settings.seams.clock;
            clock.timeout(CHUNK_END_WAIT, Box::pin(job.source.compute_digests())).await;
        }
        // A plan can be refused before the chunk's first byte has been read.
        let size = u64::from(job.index) * self.session.chunk_bytes + job.source.known_length().max(1);
        Err(self.session.explain_overrun(error, size).await)
    }

    /// Sends one chunk, with retries, until it is stored or the upload gives up its cluster.
    pub(super) async fn send(&self, job: &ChunkJob) -> Result<AckedChunk, Error> {
        let stored = loop {
            if let Some(stored) = self.session.watch(Box::pin(self.send_to_nodes(job))).await? {
                break stored;
            }
            // The wait for the source says nothing about the cluster, so it is not watched.
            job.source.compute_digests().await?;
        };
        self.session.liveness.record_progress(self.session.router.settings.seams.clock.now());
        self.session.router.cluster_failures.record_recovery(self.session.cluster_id);
        Ok(stored)
    }

    /// Returns `None` if the source has stalled.
    async fn send_to_nodes(&self, job: &ChunkJob) -> Result<Option<AckedChunk>, Error> {
        let settings = &self.session.router.settings;
        let mut backoff = CHUNK_RETRY.start();
        let mut busy_backoff = BusyBackoff::new();
        let mut failed = FailedNodes::default();
        // The node that was busy in the last attempt. The next plan avoids it if another node is available.
        let mut busy: Option<NodeId> = None;
        let mut tries = 0;
        let (waits, begun) = (&self.session.router.waits, settings.seams.clock.now());
        loop {
            let unwanted = failed.nodes.iter().copied().chain(busy.take()).collect();
            let plan = self.plan(job, unwanted).await?;
            let error = match put(&self.session, &plan, &job.source, &self.progress).await {
                Ok((receipt, end)) => {
                    self.session.cluster.health.record_chunk_stored(settings.seams.clock.now().since(begun));
                    return Ok(Some(AckedChunk { receipt, end, is_sent: true }));
                }
                Err(PutError::Source(error)) => return Err(error),
                Err(PutError::SourceStalled) => return Ok(None),
                Err(PutError::Data(DataError::Failed(failure))) if failure.code == ErrorCode::OverReservation => {
                    // The chunk exceeds the remaining quota, so no other node would accept it either.
                    let source = RpcError::new(Kind::Full, ErrorCode::OverReservation, failure.message);
                    return Err(Error::Call { call: "store a chunk", source: Box::new(source) });
                }
                Err(error) => error,
            };
            if let Some(data) = error.busy() {
                let node = data.node();
                tracing::debug!(
                    chunk = job.index,
                    %node,
                    "node is busy; retrying the chunk after a backoff"
                );
                let Some(wait) = busy_backoff.next_delay(settings, data.retry_after()) else {
                    let cause = Box::new(FailureAttribution::of(&error, &plan).error);
                    let source = self.session.router.attach_request_id(cause);
                    return Err(Error::ChunkNotStored { index: job.index, tries: tries + 1, source });
                };
                waits.report(begun, "store a chunk", data);
                busy = Some(node).filter(|node| !failed.nodes.contains(node));
                settings.seams.clock.sleep(wait).await;
                continue;
            }
            busy_backoff.record_progress();
            tries += 1;
            if tries > 1 {
                self.session.liveness.record_failing_chunk();
            }
            let blame = FailureAttribution::of(&error, &plan);
            if let Some(hung) = plan.targets().find(|it| matches!(error, PutError::Hung(node) if node == it.node)) {
                self.session.cluster.avoid(hung, NodeProblem::Down, settings.seams.clock.now());
            }
            tracing::debug!(
                chunk = job.index,
                attempt = %plan.attempt,
                error = %blame.error,
                "chunk attempt failed"
            );
            if tries >= settings.limits.chunk_tries_max {
                let source = self.session.router.attach_request_id(Box::new(blame.error));
                return Err(Error::ChunkNotStored { index: job.index, tries, source });
            }
            waits.report(begun, "store a chunk", &blame.error);
            failed.record(plan.primary.node, &blame);
            if blame.for_all_chunks {
                for node in blame.nodes {
                    self.plans.report_node_failure(node).await;
                }
            }
            let wait = backoff.next(&settings.seams.random, blame.error.retry_after);
            settings.seams.clock.sleep(wait.unwrap_or(CHUNK_RETRY.longest)).await;
        }
    }
}

/// The nodes that further attempts at one chunk avoid.
#[derive(Default)]
struct FailedNodes {
    nodes: BTreeSet<NodeId>,
    /// For each primary, the delegates that it could not reach.
    unreached: BTreeMap<NodeId, BTreeSet<NodeId>>,
}

impl FailedNodes {
    /// A primary that cannot reach two different delegates takes the blame in their place.
    fn record(&mut self, primary: NodeId, blame: &FailureAttribution) {
        self.nodes.extend(&blame.nodes);
        if blame.error.code != ErrorCode::DelegateUnreachable {
            return;
        }
        let delegates = self.unreached.entry(primary).or_default();
        delegates.extend(&blame.nodes);
        if delegates.len() > 1 {
            self.nodes.retain(|node| !delegates.contains(node));
            self.nodes.insert(primary);
        }
    }
}

/// Which nodes a failed attempt is attributed to.
struct FailureAttribution {
    /// The nodes that further attempts at this chunk avoid.
    nodes: Vec<NodeId>,
    /// Whether plans for other chunks avoid them too.
    for_all_chunks: bool,
    error: RpcError,
}

impl FailureAttribution {
    fn of(error: &PutError, plan: &Plan) -> Self {
        match error {
            PutError::Data(error) => Self::from_data_error(error, plan),
            PutError::Hung(node) => Self {
                nodes: vec![*node],
                for_all_chunks: true,
                error: RpcError::new(Kind::Retry, ErrorCode::DataPlane, format!("node {node} does not answer")),
            },
            PutError::Receipt(node, what) => Self {
                nodes: vec![*node],
                for_all_chunks: true,
                error: RpcError::new(Kind::Corrupt, ErrorCode::BadReceipt, format!("node {node} sent {what}")),
            },
            PutError::Source(_) | PutError::SourceStalled => Self {
                nodes: Vec::new(),
                for_all_chunks: false,
                error: RpcError::new(Kind::Retry, ErrorCode::Source, "the source failed"),
            },
        }
    }

    fn from_data_error(error: &DataError, plan: &Plan) -> Self {
        let code = match error {
            DataError::Failed(failure) => failure.code.clone(),
            DataError::Refused { goodbye, .. } => goodbye.code.clone(),
            _ => ErrorCode::DataPlane,
        };
        let (nodes, for_all_chunks) = match error {
            // A primary that stalls may be waiting for its delegate. The client cannot tell which of the two is stuck,
            // so this chunk avoids both, and other chunks avoid neither.
            DataError::Timeout { node, .. } => match &plan.delegate {
                Some(_) => (plan.nodes().collect(), false),
                None => (vec![*node], true),
            },
            // The address is unusable: it now belongs to another node, nothing listens there, or the server does not
            // speak the protocol. In the first case, a new plan has the correct address.
            DataError::WrongNode { node, .. } | DataError::Connect { node, .. } | DataError::Protocol { node, .. } => {
                (vec![*node], true)
            }
            // A pooled connection may have broken long ago, so other chunks need not avoid the node.
            DataError::Broken { node, .. } | DataError::Corrupt { node, .. } => (vec![*node], false),
            // An error of this client, not of the node.
            DataError::NoneFree { .. } | DataError::Misuse { .. } => (Vec::new(), false),
            DataError::Failed(_) | DataError::Refused { .. } => match error.kind() {
                // The plan is too old or the grant is invalid. A new plan solves both.
                Kind::Stale | Kind::Denied => (Vec::new(), false),
                Kind::Busy | Kind::Retry | Kind::NotLeader | Kind::NotFound | Kind::Corrupt => {
                    (vec![error.node()], false)
                }
                Kind::Full | Kind::Fatal | Kind::Conflict | Kind::Invalid => (vec![error.node()], true),
            },
        };
        Self {
            nodes,
            for_all_chunks,
            error: RpcError::new(error.kind(), code, common::error::chain(error)).retry_after(error.retry_after()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primary_that_reaches_no_delegate_takes_the_blame() {
        let [primary, first, second] = [1, 2, 3].map(NodeId::new);
        let mut failed = FailedNodes::default();
        for (delegate, blamed) in [(first, first), (first, first), (second, primary)] {
            let error = RpcError::new(Kind::Retry, ErrorCode::DelegateUnreachable, "no answer");
            failed.record(primary, &FailureAttribution { nodes: vec![delegate], for_all_chunks: false, error });
            assert_eq!(failed.nodes, BTreeSet::from([blamed]));
        }
    }
}
