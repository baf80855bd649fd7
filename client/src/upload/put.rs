//! One attempt at one chunk: sends its frames to the primary and receives the receipt.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::ids::NodeId;
use proto::bulk::activity::{Activity, while_moving};
use proto::bulk::blocks;
use proto::bulk::error::Error as DataError;
use proto::bulk::message::PutBegin;
use proto::bulk::pipeline::{PIPELINED_BYTES_MAX, SmallPut};
use proto::bulk::put::Put;
use proto::bulk::receipt::Receipt;

use super::plan_cache::Plan;
use super::plans;
use super::session::OpenedUpload;
use super::source::chunk::{ChunkEnd, ChunkReader, ChunkSource};
use crate::busy_backoff::is_busy;
use crate::error::Error;
use crate::progress::Progress;

/// If a source pauses for longer than this, the client aborts the put, which would otherwise time out at the nodes.
/// After an abort, the client reads the whole chunk and sends it again from memory.
const SOURCE_STALL_MAX: Duration = Duration::from_secs(5);

/// How long a put may make no progress before the client probes its nodes.
const SILENCE_MIN: Duration = Duration::from_millis(250);
/// How long the primary may send nothing before its link is probed. PROGRESS frames come more often.
const PRIMARY_SILENCE_MAX: Duration = Duration::from_millis(1500);
/// How often a put looks for acknowledgements from the primary.
const PROGRESS_PERIOD: Duration = Duration::from_millis(500);
/// If a control call takes longer, the client's own network may be the reason for a failed probe.
const PROMPT_ANSWER_MAX: Duration = Duration::from_secs(1);

/// Why an attempt returned no valid receipt.
pub(super) enum PutError {
    /// The source failed. Another attempt would fail too.
    Source(Error),
    /// The source paused longer than a connection may wait.
    SourceStalled,
    /// A node failed.
    Data(DataError),
    /// This node does not answer, although the plan's other node or the cluster's leader does.
    Hung(NodeId),
    /// The receipt does not match the plan.
    Receipt(NodeId, &'static str),
}

impl PutError {
    /// The node's error, if the node is busy.
    pub(super) fn busy(&self) -> Option<&DataError> {
        match self {
            PutError::Data(error) => Some(error).filter(|error| is_busy(error)),
            PutError::Source(_) | PutError::SourceStalled | PutError::Hung(_) | PutError::Receipt(..) => None,
        }
    }
}

impl From<DataError> for PutError {
    fn from(error: DataError) -> Self {
        PutError::Data(error)
    }
}

/// Sends the chunk `source` according to `plan`. Adds the sent bytes to `progress`, and subtracts them on failure.
/// Gives up early if one of the nodes hangs.
pub(super) async fn put(
    session: &Arc<OpenedUpload>,
    plan: &Plan,
    source: &ChunkSource,
    progress: &Progress,
) -> Result<(Receipt, ChunkEnd), PutError> {
    let connected = OnceLock::new();
    let length_hint = source.length_hint();
    let is_small = length_hint.is_some_and(|length| length <= PIPELINED_BYTES_MAX as u64);
    let is_pipelined = is_small && session.router.descriptors.allows_pipelines();
    // Other puts keep writing to a pipeline even if nothing arrives at the node.
    let moved = || connected.get().map_or(0, if is_pipelined { Activity::read } else { Activity::moved });
    let sending = async {
        match is_pipelined {
            true => put_small(session, plan, source, progress, &connected).await,
            false => put_large(session, plan, source, progress, &connected).await,
        }
    };
    tokio::select! {
        biased;
        outcome = sending => outcome,
        node = watch_for_hung_node(session, plan, moved) => Err(PutError::Hung(node)),
        () = watch_for_broken_link(session, plan, moved) => Err(PutError::Hung(plan.primary.node)),
        never = record_progress(session, &connected) => match never {},
    }
}

/// Records every answer of the primary, so that a slow link does not count as a failed cluster. Written bytes prove
/// nothing, because socket buffers take them.
async fn record_progress(session: &OpenedUpload, connected: &OnceLock<Activity>) -> Infallible {
    let clock = &session.router.settings.seams.clock;
    let mut before = None;
    loop {
        clock.sleep(PROGRESS_PERIOD).await;
        let read = connected.get().map(Activity::read);
        if before.is_some() && read != before {
            session.liveness.record_progress(clock.now());
        }
        before = read;
    }
}

/// Returns once a node of the plan hangs. Probes the nodes whenever no bytes have moved for an interval, which doubles
/// after each probe. A probe's timeout is the time that the attempt has run so far, because restarting the attempt
/// would cost about that much time.
async fn watch_for_hung_node(session: &OpenedUpload, plan: &Plan, moved: impl Fn() -> u64 + Copy) -> NodeId {
    let Some(delegate) = &plan.delegate else {
        return std::future::pending().await;
    };
    let (cluster, clock) = (&session.cluster, &session.router.settings.seams.clock);
    let (begun, mut silence) = (clock.now(), SILENCE_MIN);
    loop {
        while_moving(clock, silence, moved, std::future::pending::<()>(), || {}).await;
        let (seen, taken) = (moved(), clock.now().since(begun));
        // The primary may well reach a delegate that this client cannot.
        if !cluster.pool.is_broken(delegate)
            && cluster.health.take_hedge()
            && let Some(node) = cluster.find_hung(clock, [&plan.primary, delegate], taken).await
            && moved() == seen
        {
            return node;
        }
        silence = silence.saturating_mul(2);
    }
}

/// Returns once the link to the primary is broken while the cluster's leader answers promptly. This needs no delegate
/// for comparison.
async fn watch_for_broken_link(session: &Arc<OpenedUpload>, plan: &Plan, moved: impl Fn() -> u64) {
    let pool = &session.cluster.pool;
    let clock = &session.router.settings.seams.clock;
    loop {
        while_moving(clock, PRIMARY_SILENCE_MAX, &moved, std::future::pending::<()>(), || {}).await;
        let seen = moved();
        while moved() == seen {
            pool.check_link(&plan.primary);
            if pool.is_broken(&plan.primary)
                && let Some(Ok(())) = clock.timeout(PROMPT_ANSWER_MAX, Box::pin(plans::register(session))).await
                && moved() == seen
            {
                return;
            }
            clock.sleep(SILENCE_MIN).await;
        }
    }
}

/// Sends a chunk over a dedicated connection. Sets `connected` once the connection is open.
async fn put_large(
    session: &OpenedUpload,
    plan: &Plan,
    source: &ChunkSource,
    progress: &Progress,
    connected: &OnceLock<Activity>,
) -> Result<(Receipt, ChunkEnd), PutError> {
    let length_hint = source.length_hint();
    let reader = &mut source.open();
    let mut counted = ProgressGuard { progress, bytes: 0 };
    let mut connection = session.cluster.pool.connection(&plan.primary).await?;
    connected.get_or_init(|| connection.activity().clone());
    let mut put = connection.put(&begin_message(session, plan, length_hint))?;
    if let Err(error) = send_all(session, plan, &mut put, reader, &mut counted).await {
        if !matches!(error, PutError::Data(_)) {
            // An orderly abort lets the nodes drop the attempt and keeps the connection usable. If the abort fails, the
            // original error is still returned.
            let _ = put.abort().await;
        }
        return Err(error);
    }
    let end = reader.end().map_err(PutError::Source)?;
    let receipt = put.finish(end.digest).await?;
    check_receipt(plan, &receipt).map_err(|what| PutError::Receipt(plan.primary.node, what))?;
    counted.bytes = 0;
    Ok((receipt, end))
}

/// Sends a small chunk in one frame, over the pipelined connection that all small chunks for the node share.
async fn put_small(
    session: &OpenedUpload,
    plan: &Plan,
    source: &ChunkSource,
    progress: &Progress,
    connected: &OnceLock<Activity>,
) -> Result<(Receipt, ChunkEnd), PutError> {
    let (frame, end) = source.read_small().await.map_err(PutError::Source)?;
    let small = SmallPut {
        begin: begin_message(session, plan, Some(end.length)),
        checksums: blocks::checksums(plan.attempt, 0, &frame),
        data: frame,
        digest: end.digest,
    };
    session.router.throttle.acquire(end.length).await;
    let pipeline = session.cluster.pool.pipeline(&plan.primary).await?;
    connected.get_or_init(|| pipeline.activity().clone());
    let receipt = pipeline.put(small).await?;
    check_receipt(plan, &receipt).map_err(|what| PutError::Receipt(plan.primary.node, what))?;
    progress.record_transferred(end.length);
    Ok((receipt, end))
}

fn begin_message(session: &OpenedUpload, plan: &Plan, length_hint: Option<u64>) -> PutBegin {
    PutBegin {
        grant: plan.grant.to_vec(),
        delegate_grant: plan.delegate_grant.to_vec(),
        attempt: plan.attempt,
        length_hint,
        path_hint: session.path.to_string(),
        trace: Some(session.router.trace),
    }
}

async fn send_all(
    session: &OpenedUpload,
    plan: &Plan,
    put: &mut Put<'_>,
    reader: &mut ChunkReader,
    counted: &mut ProgressGuard<'_>,
) -> Result<(), PutError> {
    let clock = &session.router.settings.seams.clock;
    let mut block = 0;
    loop {
        let next = clock.timeout(SOURCE_STALL_MAX, reader.next()).await;
        let Some(frame) = next.ok_or(PutError::SourceStalled)?.map_err(PutError::Source)? else {
            return Ok(());
        };
        let sums = blocks::checksums(plan.attempt, block, &frame);
        session.router.throttle.acquire(frame.len() as u64).await;
        put.send(&frame, &sums).await?;
        block += u32::try_from(sums.len()).unwrap_or(u32::MAX);
        counted.add(frame.len() as u64);
    }
}

/// Checks that the receipt names the planned attempt and chunk index, and a copy on every planned node.
fn check_receipt(plan: &Plan, receipt: &Receipt) -> Result<(), &'static str> {
    let has = |node: NodeId| receipt.copies.iter().any(|copy| copy.node == node);
    if receipt.statement.attempt != plan.attempt || receipt.statement.index != plan.index {
        Err("a receipt for another chunk")
    } else if !plan.nodes().all(has) {
        Err("a receipt that lacks a planned copy")
    } else {
        Ok(())
    }
}

/// Counts the bytes of an attempt as progress, and subtracts them on drop unless the attempt succeeded.
struct ProgressGuard<'p> {
    progress: &'p Progress,
    bytes: u64,
}

impl ProgressGuard<'_> {
    fn add(&mut self, bytes: u64) {
        self.progress.record_transferred(bytes);
        self.bytes += bytes;
    }
}

impl Drop for ProgressGuard<'_> {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.progress.subtract_bytes(self.bytes);
        }
    }
}
