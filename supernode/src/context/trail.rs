//! Writes the audit records of one request, for events without a Raft command of their own: logins, reads,
//! administrators' orders, and requests that are denied before a command is proposed. The trail outlives the handler,
//! so it also carries the account of the request's load.

use std::net::SocketAddr;
use std::sync::Arc;

use common::error::Kind;
use common::ids::RequestId;
use parking_lot::Mutex;
use proto::audit::v1::{Record, Source};
use proto::error::{ErrorCode, RpcError};
use proto::load::LoadKey;
use proto::ticket::Principal;
use proto::trace::TraceParent;

use crate::context::Context;
use crate::context::memory::audit_queue::{AwaitedRecord, IfRefused, REQUIRED_WAIT_MAX};
use crate::context::parking::{self, Awaited};
use crate::core::key_id::AccessKeyId;
use crate::core::permission::ANONYMOUS_NAME;
use crate::core::refusal::Refusal;
use crate::model::audit::{audit_log, class};

#[derive(Clone, Debug)]
pub(crate) struct Trail {
    context: Arc<Context>,
    action: &'static str,
    peer: Option<SocketAddr>,
    /// Replaces the id of the call's trace.
    request_id: Option<RequestId>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The user's name and access key. Requests without an identity are not recorded.
    identity: Option<(String, Option<AccessKeyId>)>,
    /// This request's latest record in the audit queue.
    latest: Option<AwaitedRecord>,
    has_denial: bool,
    awaited: Option<Awaited>,
    load_key: LoadKey,
}

impl Trail {
    pub(crate) fn new(
        context: &Arc<Context>,
        action: &'static str,
        peer: Option<SocketAddr>,
        load_key: LoadKey,
    ) -> Self {
        let state = Arc::new(Mutex::new(State { load_key, ..State::default() }));
        Self { context: Arc::clone(context), action, peer, request_id: None, state }
    }

    /// The trail of one item of a batch, whose records get the item's `request_id`.
    pub(crate) fn of_item(&self, request_id: RequestId) -> Self {
        Self { request_id: Some(request_id), ..self.clone() }
    }

    pub(crate) fn identify(&self, user: &str, key: Option<AccessKeyId>) {
        self.state.lock().identity = Some((user.to_owned(), key));
    }

    /// Charges the request's load to `principal`, whose token was verified.
    pub(super) fn charge_principal(&self, principal: Principal) {
        let key = &mut self.state.lock().load_key;
        key.user_id = principal.user.get();
        key.access_key = AccessKeyId::of_login(principal.login).map_or(0, AccessKeyId::login);
    }

    /// Charges the request's load to the bucket of `path`, whatever the request names.
    pub(crate) fn charge_bucket(&self, path: &str) {
        let key = &mut self.state.lock().load_key;
        *key = key.with_bucket(path);
    }

    pub(super) fn load_key(&self) -> LoadKey {
        self.state.lock().load_key
    }

    /// The time, address and request id for an audit record.
    pub(crate) fn source(&self) -> Source {
        let request_id = self.request_id.or_else(|| TraceParent::handled().map(TraceParent::id));
        Source {
            wall_millis: self.context.clock.wall().as_millis(),
            address: self.peer.map(|peer| peer.ip().to_canonical().to_string()).unwrap_or_default(),
            request_id: request_id.map(|id| id.to_string()).unwrap_or_default(),
        }
    }

    /// Adds the request's source, identity and action to `record`. `None` if the request is not recorded.
    fn complete(&self, record: Record) -> Option<Record> {
        let (user, key) = self.state.lock().identity.clone()?;
        let access_key_id = key.map(|key| key.to_string()).unwrap_or_default();
        let action = self.action.to_owned();
        let record = Record { source: Some(self.source()), user, access_key_id, action, ..record };
        assert!(class::may_be_queued(&record), "`model/audit/class.rs` must list the action {}", self.action);
        Some(record)
    }

    /// Queues `record`. The reply waits for it in [`Trail::wait_for_commit`].
    pub(crate) fn record(&self, record: Record) {
        let Some(mut record) = self.complete(record) else { return };
        // Anyone can cause anonymous denials, so they cause no commit.
        if record.denied && record.user == ANONYMOUS_NAME {
            self.state.lock().has_denial = true;
            return self.context.metrics.anonymous_denials.inc();
        }
        if record.denied {
            self.count_denial();
        }
        audit_log::limit_texts(&mut record);
        let awaited = self.context.audit.push_awaited(record);
        if awaited.is_dropped() {
            self.context.metrics.audit_dropped.inc();
        } else {
            self.state.lock().latest = Some(awaited);
        }
    }

    /// Commits the `record` of a read. The caller must reveal nothing unless this succeeds.
    /// Errors: `Full`: the metadata disk is. `Busy`: the queue is full, or the commit takes too long.
    pub(crate) async fn commit(&self, record: Record) -> Result<(), RpcError> {
        let Some(record) = self.complete(record) else { return Ok(()) };
        let outcome = match self.context.audit.push(record, IfRefused::Fail) {
            Some(receipt) => self.context.clock.timeout(REQUIRED_WAIT_MAX, receipt).await,
            None => None,
        };
        match outcome {
            Some(Ok(Ok(()))) => Ok(()),
            Some(Ok(Err(full))) => {
                let message = format!("this read is audited, and its record cannot be stored: {}", full.message);
                Err(RpcError::new(Kind::Full, ErrorCode::NoSpace, message)
                    .hint("ask an administrator to free space on the metadata disk of the supernodes"))
            }
            Some(Err(_)) | None => Err(busy_error()),
        }
    }

    /// Commits that the operation of `record` was requested. Call this before an operation that has no command of its
    /// own, because it may take effect although this supernode never learns the outcome.
    /// Errors: those of [`Trail::commit`]. `NotLeader`: only the leader runs such operations.
    pub(crate) async fn announce(&self, record: &Record) -> Result<(), RpcError> {
        self.context.require_leader()?;
        let detail = format!("requested {}", record.detail).trim_end().to_owned();
        Box::pin(self.commit(Record { detail, ..record.clone() })).await
    }

    /// Counts a denial and marks it as recorded, so that [`Trail::record_if_denied`] does not record it again.
    pub(crate) fn count_denial(&self) {
        self.state.lock().has_denial = true;
        self.context.metrics.denials.inc();
    }

    /// Keeps the request's error out of the audit log and the metrics.
    pub(crate) fn omit_denial(&self) {
        self.state.lock().has_denial = true;
    }

    /// Converts `refusal` for the caller, and records it if it is a denial. Only the leader can recall a delegation.
    pub(crate) fn refuse(&self, refusal: Refusal) -> RpcError {
        if let Some(recall) = refusal.recall() {
            return self.context.require_leader().err().unwrap_or_else(|| self.park(Awaited::Needed(recall.clone())));
        }
        if let Some(path) = refusal.denied_path() {
            let detail = if refusal.kind() == Kind::Denied { refusal.message() } else { "" };
            self.record(Record { path: path.to_owned(), detail: detail.to_owned(), denied: true, ..Record::default() });
        }
        refusal.into()
    }

    /// Returns the error with which the handler must fail, and makes that answer wait for a recall.
    pub(super) fn park(&self, awaited: Awaited) -> RpcError {
        self.state.lock().awaited = Some(awaited);
        parking::answer()
    }

    pub(super) fn take_awaited(&self) -> Option<Awaited> {
        self.state.lock().awaited.take()
    }

    /// Records the error of the request, if it is a denial that has no record yet.
    pub(crate) fn record_if_denied(&self, error: &RpcError) {
        if error.kind == Kind::Denied && !self.state.lock().has_denial {
            self.record(Record { detail: error.message.clone(), denied: true, ..Record::default() });
        }
    }

    /// Errors: `Busy`: the reply would give access without a record, and must not be sent.
    pub(crate) async fn wait_for_commit(&self) -> Result<(), RpcError> {
        let latest = self.state.lock().latest.take();
        let Some(awaited) = latest else { return Ok(()) };
        if awaited.wait(&self.context.clock).await { Ok(()) } else { Err(busy_error()) }
    }
}

fn busy_error() -> RpcError {
    Refusal::new(Kind::Busy, ErrorCode::Busy, "this request is audited, and the audit log is busy").into()
}
