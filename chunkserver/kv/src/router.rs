//! Checks a request and routes it to a replica that can answer it. This node either answers from its own replica,
//! redirects the caller, or forwards the request.
//!
//! Invariant (P4): all attempts of a write carry the same id. If an attempt may have been applied and no later attempt
//! gets the shard's answer, the error says that the outcome is unknown.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use proto::control::{CallSpec, Patience, RemoteGroup, Rpc};
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{
    Batch, CountReply, CountRequest, ExecuteBatchesReply, ExecuteBatchesRequest, ExecuteReply, ExecuteRequest, Refusal,
    ScanReply, ScanRequest, Target, WriteId,
};
use proto::kv::{KEY_BYTES_MAX, WriteSessions, check_batches, check_one_slot, check_operations, check_size, shard_of};
use proto::kv_log::v1::{Command, Reply, Write};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;

use crate::access::Access;
use crate::node::{Node, ShardView, Store};
use crate::shard::requests::{self, Shard, refusal_error};

/// A request is no longer retried once it has taken this long.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Scripts take turns on their keys, and a new attempt waits at the end of the queue again.
const FIRST_SCRIPT_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const SCRIPT: &str = "script";
/// The wait between attempts grows to this value. It is short, so that requests resume soon after an election.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A checked request.
pub(crate) struct Route<'a> {
    pub(crate) access: &'a Access,
    pub(crate) target: &'a Target,
    pub(crate) shard: u32,
    /// The label in the metrics, and the number of requests that were merged.
    pub(crate) operation: (&'static str, usize),
    pub(crate) is_write: bool,
}

impl Node {
    /// Executes operations on the keys of one shard. A write without an id gets one from this node.
    pub(crate) async fn execute(&self, mut request: ExecuteRequest) -> Result<ExecuteReply, RpcError> {
        let target = request.target.take().unwrap_or_default();
        let access = self.authorize(&target.ticket)?;
        check_operations(&request.operations)?;
        access.require(request.operations.iter().fold(Rights::NONE, |needs, it| needs.union(it.needs())))?;
        let shards = access.store.definition.shards;
        let mut of_keys = request.operations.iter().map(|operation| shard_of(&operation.key, shards));
        let shard = of_keys.next().unwrap_or(0);
        if shards > 1 && (!request.by_shard || of_keys.any(|other| other != shard)) {
            check_one_slot(&request.operations)?;
        }
        let is_write = request.operations.iter().any(|operation| operation.change.is_some());
        let _own_id = self.complete_id(&access, &mut request.write_id, is_write)?;
        let operation = (if is_write { "write" } else { "read" }, 1);
        let (route, request) = (&Route { access: &access, target: &target, shard, operation, is_write }, &request);
        let local = |shard: Shard| async move {
            let operations = request.operations.clone();
            if is_write {
                let _turn = self.scripts.gate(route.access.store.definition.id, route.shard).read().await;
                let reply = self
                    .commit(
                        &shard,
                        route.access,
                        Write { operations, id: request.write_id.clone(), ..Write::default() },
                    )
                    .await?;
                return reply.executed.ok_or_else(|| RpcError::outcome_unknown(Kind::Conflict));
            }
            let mut replies =
                requests::read(&shard, &self.seams.clock, route.target.stale, vec![Batch::of(operations)]).await?;
            let mut reply = replies.pop().unwrap_or_default();
            reply.steps.pop().ok_or_else(|| refusal_error(reply.refusal()))
        };
        let mut reply =
            self.route(route, local, |target| ExecuteRequest { target: Some(target), ..request.clone() }).await?;
        hide_unreadable(&access, &mut reply);
        Ok(reply)
    }

    /// Like [`Node::execute`], for independent batches.
    pub(crate) async fn execute_batches(
        &self,
        mut request: ExecuteBatchesRequest,
    ) -> Result<ExecuteBatchesReply, RpcError> {
        let target = request.target.take().unwrap_or_default();
        let access = self.authorize(&target.ticket)?;
        check_batches(&request.batches)?;
        access.require(request.batches.iter().fold(Rights::NONE, |needs, batch| needs.union(batch.needs())))?;
        access.store.check_shard(request.shard, request.batches.iter().flat_map(Batch::keys))?;
        let is_write = request.batches.iter().any(Batch::is_write);
        let _own_id = self.complete_id(&access, &mut request.write_id, is_write)?;
        let operation = (if is_write { "write" } else { "read" }, request.batches.len());
        let (route, request) =
            (&Route { access: &access, target: &target, shard: request.shard, operation, is_write }, &request);
        let local = |shard: Shard| async move {
            let batches = request.batches.clone();
            if !is_write {
                let batches = requests::read(&shard, &self.seams.clock, route.target.stale, batches).await?;
                return Ok(ExecuteBatchesReply { batches });
            }
            let _turn = self.scripts.gate(route.access.store.definition.id, route.shard).read().await;
            let write = Write { batches, id: request.write_id.clone(), ..Write::default() };
            Ok(ExecuteBatchesReply { batches: self.commit(&shard, route.access, write).await?.batches })
        };
        let mut reply = self
            .route(route, local, |target| ExecuteBatchesRequest { target: Some(target), ..request.clone() })
            .await?;
        reply.batches.iter_mut().flat_map(|batch| &mut batch.steps).for_each(|step| hide_unreadable(&access, step));
        Ok(reply)
    }

    /// Commits `write` within the store's quota.
    /// Errors: also if the shard refuses the write as a whole.
    pub(crate) async fn commit(&self, shard: &Shard, access: &Access, write: Write) -> Result<Reply, RpcError> {
        let definition = &access.store.definition;
        let bytes_max = definition.quota_bytes.map(|quota| quota / u64::from(definition.shards));
        let command = Command {
            write: Some(Write { bytes_max, ..write }),
            names_millis: access.issued_millis,
            ..Command::default()
        };
        let reply = requests::write(shard, &self.seams.clock, definition.replicas, command).await?;
        match requests::refusal_of(&reply) {
            Refusal::None => Ok(reply),
            refusal => Err(refusal_error(refusal)),
        }
    }

    /// Checks a caller's write id, or gives a write one of this node. That id is reused once the result is dropped.
    pub(crate) fn complete_id(
        &self,
        access: &Access,
        id: &mut Option<WriteId>,
        is_write: bool,
    ) -> Result<OwnId<'_>, RpcError> {
        let own = (is_write && id.is_none()).then(|| self.sessions.begin(access.issued_millis, &self.seams.random));
        *id = id.take().or(own.clone()).map(|id| checked_id(id, access)).transpose()?;
        Ok(OwnId(&self.sessions, own))
    }

    pub(crate) async fn scan(&self, mut request: ScanRequest) -> Result<ScanReply, RpcError> {
        let target = request.target.take().unwrap_or_default();
        let access = self.authorize(&target.ticket)?;
        access.require(if request.with_values { Rights::LIST.union(Rights::READ) } else { Rights::LIST })?;
        check_size("prefix", request.prefix.len(), KEY_BYTES_MAX)?;
        let route =
            Route { access: &access, target: &target, shard: request.shard, operation: ("scan", 1), is_write: false };
        let (stale, request) = (target.stale, &request);
        let local =
            |shard: Shard| async move { requests::scan(&shard, &self.seams.clock, stale, request.clone()).await };
        let forward = |target| ScanRequest { target: Some(target), ..request.clone() };
        self.route(&route, local, forward).await
    }

    pub(crate) async fn count(&self, request: CountRequest) -> Result<CountReply, RpcError> {
        let (target, shard) = (request.target.unwrap_or_default(), request.shard);
        let access = self.authorize(&target.ticket)?;
        access.require(Rights::LIST)?;
        let route = Route { access: &access, target: &target, shard, operation: ("count", 1), is_write: false };
        let stale = target.stale;
        let local = |shard: Shard| async move {
            Ok(CountReply { keys: requests::count(&shard, &self.seams.clock, stale).await? })
        };
        let forward = |target| CountRequest { target: Some(target), shard };
        self.route(&route, local, forward).await
    }

    /// Answers with `local` if this node can. Otherwise redirects the caller, or retries the request that `forward`
    /// builds until another node answers.
    pub(crate) async fn route<Q: Rpc, F: Future<Output = Result<Q::Reply, RpcError>>>(
        &self,
        route: &Route<'_>,
        local: impl Fn(Shard) -> F,
        forward: impl Fn(Target) -> Q,
    ) -> Result<Q::Reply, RpcError> {
        let (clock, stale) = (&self.seams.clock, route.target.stale && !route.is_write);
        let (begun, mut store) = (clock.now(), Arc::clone(&route.access.store));
        let (mut attempts, mut may_be_applied) = (0, false);
        loop {
            let view = store.shard(route.shard)?;
            let outcome = match (view.local_shard(stale), self.next_address(view, attempts)) {
                (Some(shard), _) => self.run_with_metrics(route, local(shard)).await,
                (None, _) if self.is_lost(&store, route.shard, stale) => {
                    Err(proto::kv::lost_error(&store.definition.name, route.shard))
                }
                (None, Some(address)) if !route.target.redirect => {
                    let first = if route.operation.0 == SCRIPT { FIRST_SCRIPT_TIMEOUT } else { FIRST_ATTEMPT_TIMEOUT };
                    let timeout = first + clock.now().since(begun) / 2;
                    let target = Target { redirect: true, ..route.target.clone() };
                    self.forward(view, address, timeout, &forward(target)).await
                }
                (None, _) => Err(self.redirect(view)),
            };
            let error = match outcome {
                Err(error) if !route.target.redirect => error,
                outcome => return outcome,
            };
            may_be_applied |= route.is_write && is_outcome_unknown(&error);
            if !error.kind.is_passing() || clock.now().since(begun) >= GIVE_UP_AFTER {
                let is_unknown = may_be_applied && !is_from_state_machine(&error);
                return Err(if is_unknown { RpcError::outcome_unknown(Kind::Conflict) } else { error });
            }
            attempts += 1;
            clock.sleep(PAUSE_MAX.min(Duration::from_millis(10) * attempts)).await;
            store = self.store(store.definition.id)?;
        }
    }

    /// Whether the cluster's leader has declared the shard lost. A surviving replica can still answer `stale` reads.
    fn is_lost(&self, store: &Store, shard: u32, stale: bool) -> bool {
        let Ok(ShardView { placement, .. }) = store.shard(shard) else { return false };
        let directory = self.directory.read();
        let mut of_shard = directory.lost.iter().filter(|it| it.store_id == store.definition.id && it.shard == shard);
        let found = of_shard.find(|lost| lost.founder == placement.founder && lost.timeline == placement.timeline);
        found.is_some_and(|lost| !(stale && lost.has_survivor))
    }

    async fn run_with_metrics<R>(
        &self,
        route: &Route<'_>,
        work: impl Future<Output = Result<R, RpcError>>,
    ) -> Result<R, RpcError> {
        let begun = self.seams.clock.now();
        let outcome = work.await;
        let labels = [
            route.access.store.definition.name.as_str(),
            route.operation.0,
            if outcome.is_ok() { "ok" } else { "error" },
        ];
        self.metrics.requests.with_label_values(&labels).inc_by(route.operation.1 as u64);
        let seconds = self.seams.clock.now().since(begun).as_secs_f64();
        self.metrics.request_seconds.with_label_values(&[route.operation.0]).observe(seconds);
        outcome
    }

    /// Makes one attempt at `address`, and follows its redirects. The other replicas are used if `address` is
    /// unreachable.
    async fn forward<Q: Rpc>(
        &self,
        view: &ShardView,
        address: &str,
        timeout: Duration,
        request: &Q,
    ) -> Result<Q::Reply, RpcError> {
        self.metrics.forwarded.inc();
        let others = view.others.values().filter(|other| *other != address).cloned();
        let addresses = std::iter::once(address.to_owned()).chain(others).collect();
        let group = RemoteGroup::new("replicas of the shard", self.role(), addresses);
        let call = CallSpec::leader("key-value request", &group).within(timeout);
        self.peers.ask(call, Patience::of(Duration::ZERO), request).await
    }

    /// The control address for the next attempt. Retries alternate between the presumed leader and the other replicas,
    /// because the leader may have died.
    fn next_address<'a>(&self, view: &'a ShardView, attempts: u32) -> Option<&'a str> {
        let leader =
            self.leader_of(view).and_then(|node| view.others.get(&node)).filter(|_| attempts.is_multiple_of(2));
        let next = || view.others.values().nth((attempts as usize / 2).checked_rem(view.others.len())?);
        leader.or_else(next).map(String::as_str)
    }

    /// The error that sends a caller to the shard's leader, if this node knows the leader.
    pub(crate) fn redirect(&self, view: &ShardView) -> RpcError {
        RpcError::not_leader(self.leader_of(view).and_then(|node| view.others.get(&node)).cloned())
    }
}

impl ShardView {
    /// The local replica, if it can answer. Only voters answer `stale` reads, because a new learner has no data yet.
    pub(crate) fn local_shard(&self, stale: bool) -> Option<Shard> {
        let votes = |shard: &Shard| {
            let status = shard.status();
            status.member(status.node_id).is_some_and(|member| member.voter)
        };
        self.local.as_ref()?.shard().filter(|shard| shard.epoch().is_some() || (stale && votes(shard)))
    }
}

/// A write id that this node has issued.
pub(crate) struct OwnId<'a>(&'a WriteSessions, Option<WriteId>);

impl Drop for OwnId<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.1.take() {
            self.0.end(id);
        }
    }
}

fn hide_unreadable(access: &Access, reply: &mut ExecuteReply) {
    for result in reply.results.iter_mut().filter(|_| !access.rights.contains(Rights::READ)) {
        (result.ttl_millis, result.deadline_millis, result.version) = (None, None, 0);
    }
}

/// Checks that the shard's tables can store a caller's write id. Also caps the id's creation time (`born_millis`) at
/// the ticket's expiry, because a time in the far future would keep the shard from ever forgetting the session.
fn checked_id(id: WriteId, access: &Access) -> Result<WriteId, RpcError> {
    if id.session.len() != 16 || id.sequence > NUMBER_MAX {
        let message = "a write id needs a session of 16 bytes and a sequence number below 2^63";
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Key, message));
    }
    Ok(WriteId { born_millis: id.born_millis.min(access.expires_millis), ..id })
}

fn is_outcome_unknown(error: &RpcError) -> bool {
    let code = error.error_code();
    matches!(code, ErrorCode::OutcomeUnknown | ErrorCode::Deadline | ErrorCode::Panic | ErrorCode::Transport)
        || (code == ErrorCode::NoLeader && error.kind == Kind::Retry)
}

/// Whether `error` came from the state machine. If so, earlier attempts had the same result or were never applied.
fn is_from_state_machine(error: &RpcError) -> bool {
    matches!(
        error.error_code(),
        ErrorCode::KvNotANumber | ErrorCode::KvOverflow | ErrorCode::Quota | ErrorCode::TooLarge
    )
}
