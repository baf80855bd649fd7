//! The planner task: prefetches plans from the cluster's leader, several chunks at a time.
//!
//! The task owns the [`PlanCache`], and senders hold a [`PlannerHandle`]. After an idle period the task sends an empty
//! request, so that the cluster does not treat an upload with a slow source as abandoned.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::NodeId;
use common::time::Instant;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use tokio::sync::{mpsc, oneshot};

use super::plan_cache::{Plan, PlanCache};
use super::session::OpenedUpload;
use crate::error::Error;
use crate::pace::usual_window;
use crate::routing::{CallSpec, NodeProblem};
use crate::task::TaskHandle;

/// The capacity of the queue of plan requests. It exceeds the number of chunks in flight.
const PLAN_REQUESTS_MAX: usize = 64;
/// The longest interval of keep-alive requests for an idle upload.
const KEEP_ALIVE_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The shortest interval of keep-alive requests, however short the grants' lifetime.
const KEEP_ALIVE_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// How long the planner keeps asking for plans that avoid failed nodes before it accepts those nodes again.
const AVOIDING_MAX: Duration = Duration::from_secs(1);
/// The servers' limit on the primaries that one chunk avoids.
const AVOID_PRIMARIES_MAX: usize = 64;

/// A cloneable handle to the planner task.
#[derive(Clone)]
pub(super) struct PlannerHandle {
    messages: mpsc::Sender<PlannerMessage>,
    planner: TaskHandle,
}

enum PlannerMessage {
    PlanRequest(PlanRequest),
    Failed(NodeId),
}

struct PlanRequest {
    index: u32,
    avoid: Vec<NodeId>,
    length: Option<u64>,
    reply: oneshot::Sender<Result<Plan, RpcError>>,
}

impl PlannerHandle {
    /// Returns a plan for chunk `index`, if possible without the nodes in `avoid`. With a `length`, the plan needs room
    /// for only that many bytes.
    pub(super) async fn plan(&self, index: u32, avoid: Vec<NodeId>, length: Option<u64>) -> Result<Plan, Error> {
        let (reply, answer) = oneshot::channel();
        let want = PlanRequest { index, avoid, length, reply };
        if self.messages.send(PlannerMessage::PlanRequest(want)).await.is_err() {
            return Err(self.planner.exit_reason().await);
        }
        let Ok(answer) = answer.await else {
            return Err(self.planner.exit_reason().await);
        };
        answer.map_err(|source| Error::Call { call: "plan chunks", source: Box::new(source) })
    }

    /// Reports that `node` failed. The planner discards its plans that use the node.
    pub(super) async fn report_node_failure(&self, node: NodeId) {
        // If the task has ended, there are no plans to discard.
        let _ = self.messages.send(PlannerMessage::Failed(node)).await;
    }
}

/// Starts the planner task. It ends when the last handle is dropped.
pub(super) fn start(session: &Arc<OpenedUpload>, mut cache: PlanCache) -> PlannerHandle {
    let now = session.router.settings.seams.clock.now();
    for node in session.cluster.health.avoided_nodes(NodeProblem::Down, now) {
        cache.record_node_failure(node, now);
    }
    let (messages, inbox) = mpsc::channel(PLAN_REQUESTS_MAX);
    let planner = Planner {
        session: Arc::clone(session),
        cache,
        inbox,
        wants: Vec::new(),
        may_plan_ahead: true,
        keep_alive_interval: KEEP_ALIVE_INTERVAL_MAX,
    };
    PlannerHandle { messages, planner: TaskHandle::new(common::task::spawn(planner.run())) }
}

struct Planner {
    session: Arc<OpenedUpload>,
    cache: PlanCache,
    inbox: mpsc::Receiver<PlannerMessage>,
    wants: Vec<PlanRequest>,
    /// False if the leader did not plan all requested chunks. The planner then requests only the chunks that senders
    /// wait for.
    may_plan_ahead: bool,
    /// One third of a grant's lifetime, clamped to the minimum and maximum interval. That suffices, because a
    /// cluster keeps an idle upload for at least a whole grant lifetime.
    keep_alive_interval: Duration,
}

/// A request in flight: resolves to the requested chunks and the result.
type Call = Pin<Box<dyn Future<Output = (Vec<u32>, Result<Vec<Plan>, Error>)> + Send>>;

impl Planner {
    async fn run(mut self) {
        let clock = self.session.router.settings.seams.clock.clone();
        let window = usual_window(self.session.router.settings.limits.upload_chunks_in_flight_max);
        let mut call: Option<Call> = None;
        loop {
            self.serve(clock.now());
            self.cache.adapt_prefetch(self.session.cluster.health.store_time(), window);
            let due = !self.wants.is_empty() || (self.may_plan_ahead && self.cache.needs_prefetch());
            if call.is_none() && due {
                call = Some(self.start_request(clock.now()));
            }
            tokio::select! {
                order = self.inbox.recv() => match order {
                    Some(PlannerMessage::PlanRequest(want)) => self.wants.push(want),
                    Some(PlannerMessage::Failed(node)) => self.cache.record_node_failure(node, clock.now()),
                    None => return,
                },
                (asked, answer) = wait_for_reply(&mut call) => {
                    call = None;
                    self.handle_reply(&asked, answer, clock.now());
                }
                () = clock.sleep(self.keep_alive_interval), if call.is_none() => {
                    call = Some(Box::pin(request_plans(Arc::clone(&self.session), Vec::new())));
                }
            }
        }
    }

    fn start_request(&mut self, now: Instant) -> Call {
        let wanted = self.wants.iter().map(|want| (want.index, want.avoid.as_slice()));
        let mut chunks = self.cache.request(wanted, self.may_plan_ahead, now);
        for chunk in &mut chunks {
            let first = self.wants.iter().find(|want| want.index == chunk.index);
            chunk.length_hint = chunk.length_hint.or(first.and_then(|want| want.length));
        }
        Box::pin(request_plans(Arc::clone(&self.session), chunks))
    }

    /// Answers the waiting requests for which the cache has a plan.
    fn serve(&mut self, now: Instant) {
        for want in std::mem::take(&mut self.wants) {
            match self.cache.take(want.index, &want.avoid, now) {
                // The requester may be gone.
                Some(plan) => drop(want.reply.send(Ok(plan))),
                None => self.wants.push(want),
            }
        }
    }

    fn handle_reply(&mut self, asked: &[u32], answer: Result<Vec<Plan>, Error>, now: Instant) {
        let before = std::mem::take(&mut self.wants);
        let (refusal, planned) = match answer {
            Ok(plans) => {
                let planned: Vec<u32> = plans.iter().map(|plan| plan.index).collect();
                if let Some(plan) = plans.first() {
                    let third = plan.expires.since(now) / 3;
                    self.keep_alive_interval = third.clamp(KEEP_ALIVE_INTERVAL_MIN, KEEP_ALIVE_INTERVAL_MAX);
                }
                self.cache.put(plans.into_iter());
                let none = RpcError::new(Kind::Stale, ErrorCode::NoPlan, "the cluster has no usable plan for a chunk");
                (none, planned)
            }
            Err(error) => (error.into_rpc(), Vec::new()),
        };
        // A leader that runs out of nodes or space plans only the first chunks of a request. The planner requests an
        // omitted chunk again only if a sender is waiting for it. A reply counts as a refusal only if it contains no
        // plan at all.
        self.may_plan_ahead = asked.len() == planned.len();
        let mut served = Vec::new();
        for want in before {
            let is_omitted = !planned.contains(&want.index) && !planned.is_empty();
            // A draft may send the same chunk twice at once, and each attempt needs its own plan.
            if !asked.contains(&want.index) || is_omitted || served.contains(&want.index) {
                self.wants.push(want);
                continue;
            }
            // A new plan is accepted even if it uses a node that should be avoided: the leader had no better choice,
            // and another request would return the same nodes.
            let plan = self.cache.take(want.index, &[], now);
            served.extend(plan.as_ref().map(|plan| plan.index));
            // The requester may be gone.
            drop(want.reply.send(plan.ok_or_else(|| refusal.clone())));
        }
    }
}

async fn wait_for_reply(call: &mut Option<Call>) -> (Vec<u32>, Result<Vec<Plan>, Error>) {
    match call {
        Some(call) => call.await,
        None => std::future::pending().await,
    }
}

/// Requests plans that avoid failed nodes. If the leader cannot find enough other nodes, repeats the request without
/// that restriction.
async fn request_plans(
    session: Arc<OpenedUpload>,
    mut chunks: Vec<files::ChunkRequest>,
) -> (Vec<u32>, Result<Vec<Plan>, Error>) {
    let asked: Vec<u32> = chunks.iter().map(|chunk| chunk.index).collect();
    let unreachable = session.cluster.avoided_nodes(NodeProblem::Down, session.router.settings.seams.clock.now());
    for chunk in &mut chunks {
        chunk.avoid_primaries = unreachable.iter().take(AVOID_PRIMARIES_MAX).map(|node| node.get()).collect();
    }
    let avoids = chunks.iter().any(|chunk| !chunk.avoid_nodes.is_empty());
    if avoids {
        let first = send(&session, &chunks, Some(AVOIDING_MAX)).await;
        let too_few = first.as_ref().is_err_and(|error| error.kind().is_passing() || error.kind() == Kind::Full);
        if !too_few {
            return (asked, first);
        }
        chunks.iter_mut().for_each(|chunk| chunk.avoid_nodes.clear());
    }
    (asked, send(&session, &chunks, None).await)
}

async fn send(
    session: &OpenedUpload,
    chunks: &[files::ChunkRequest],
    give_up_after: Option<Duration>,
) -> Result<Vec<Plan>, Error> {
    let upload_id = session.upload.get();
    let message = |ticket| files::PlanChunksRequest {
        ticket,
        upload_id,
        chunks: chunks.to_vec(),
        hold: false,
        host: session.router.host.to_string(),
    };
    let spec = CallSpec { give_up_after, ..CallSpec::leader("plan chunks", &session.cluster.group) };
    let reply = match session.try_batch(message).await {
        Some(reply) => reply,
        None => session.ask(spec, message).await?,
    };
    session.router.record_bytes_moved();
    let now = session.router.settings.seams.clock.now();
    reply.plans.into_iter().map(|plan| Plan::from_wire(plan, now)).collect()
}

/// Registers the upload at the cluster, even if it has no chunks.
pub(super) async fn register(session: &Arc<OpenedUpload>) -> Result<(), Error> {
    session.watch(Box::pin(async { request_plans(Arc::clone(session), Vec::new()).await.1.map(drop) })).await
}

/// Asks the cluster not to abandon the upload if the client falls silent. From then on, the upload does not fail over.
pub(super) async fn hold(session: &OpenedUpload) -> Result<(), Error> {
    let upload_id = session.upload.get();
    let message = |ticket| files::PlanChunksRequest { ticket, upload_id, hold: true, ..Default::default() };
    session.watch(Box::pin(session.ask(CallSpec::leader("hold upload", &session.cluster.group), message))).await?;
    session.liveness.hold();
    session.check_cluster()
}
