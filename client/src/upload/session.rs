//! An upload session: the upload's id, ticket and cluster, and its state at the names group.
//!
//! Invariant: the ticket in use is fresh. Opening the upload again with the same key returns the same session and a
//! new ticket, so that an upload may take longer than the lifetime of a ticket.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::{ClusterId, UploadId};
use common::path::RemotePath;
use common::units::CHUNK_BYTES_MAX;
use futures::future::BoxFuture;
use proto::AVOIDED_CLUSTERS_MAX;
use proto::BATCHED_FILE_BYTES_MAX;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;

use super::liveness::Liveness;
use super::purpose::{self, PurposeFields};
use super::{Condition, UploadKey, UploadOptions};
use crate::buffer::BufferPool;
use crate::download::BaseVersion;
use crate::error::Error;
use crate::model::Entry;
use crate::replication::ClusterPolicy;
use crate::routing::{Batched, CallSpec, Cluster, ConvoyMember, Router, Step};
use crate::ticket::{Ticket, TicketCache};

/// The shortest chunk length that the client accepts from a supernode.
const CHUNK_BYTES_MIN: u64 = 64 << 10;
/// How often an upload to a synchronous bucket asks again if too few clusters are available. The supernodes need a
/// moment to record that a cluster has returned.
const MISSING_CLUSTER_RETRIES: u32 = 4;
const MISSING_CLUSTER_PAUSE: Duration = Duration::from_millis(500);

/// An upload that the supernodes have opened.
pub(super) struct OpenedUpload {
    pub(super) router: Arc<Router>,
    /// The key of this session. After a failover, it is a successor of the caller's key.
    pub(super) key: UploadKey,
    pub(super) upload: UploadId,
    pub(super) path: RemotePath,
    pub(super) chunk_bytes: u64,
    pub(super) cluster_name: String,
    pub(super) cluster_id: ClusterId,
    pub(super) cluster: Arc<Cluster>,
    /// The bucket's policy when the upload was opened.
    pub(super) cluster_policy: ClusterPolicy,
    /// The buffer pool for the chunks that a stream holds in memory. Chunks that are read back from nodes use it too,
    /// so they need no extra memory.
    pub(super) buffers: BufferPool,
    /// Set from the reply to the seal. See [`super::UploadDetails::is_at_target`].
    pub(super) is_at_target: AtomicBool,
    pub(super) liveness: Arc<Liveness>,
    pub(super) ticket: TicketCache,
    /// The advice in the reply that opened or found the upload. `None` if the supernode runs release 0.4.0.
    pub(super) first_advice: Option<names::FailoverAdvice>,
    request: names::OpenUploadRequest,
    /// Set for a small file whose content is at hand, so that its steps follow each other without a pause.
    convoy: Option<ConvoyMember>,
}

/// The state of an upload at the names group.
pub(super) enum UploadOutcome {
    Open,
    Published(Entry),
    Refused { code: String, message: String },
    Aborted,
}

impl UploadOutcome {
    fn of(status: names::UploadStatus) -> Result<Self, Error> {
        Ok(match status.state() {
            names::UploadState::Open => UploadOutcome::Open,
            names::UploadState::Aborted => UploadOutcome::Aborted,
            names::UploadState::Refused => {
                UploadOutcome::Refused { code: status.refused_code, message: status.refused_message }
            }
            names::UploadState::Published => {
                let entry = status.entry.ok_or_else(|| Error::protocol("a published upload without an entry"))?;
                UploadOutcome::Published(entry.try_into()?)
            }
            names::UploadState::Unspecified => return Err(Error::protocol("an upload in an unknown state")),
        })
    }
}

/// The result of opening an upload with a key.
pub(super) enum OpenOutcome {
    InCluster(Arc<OpenedUpload>, UploadOutcome),
    /// An earlier request with this key stored a small file inline.
    Inline(Entry),
}

/// What the client knows about the content before it opens the upload.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UploadHints {
    /// In bytes; `None` if unknown.
    pub(super) size: Option<u64>,
    /// The content has holes, so it may need much less disk space than `size`.
    pub(super) is_sparse: bool,
    /// The client can and will send the whole content again if the supernodes lose the session.
    pub(super) repeatable: bool,
    /// The largest chunk size that the client wants.
    pub(super) chunk_bytes_max: Option<u64>,
    /// The cluster that should get the file instead of the home cluster.
    pub(super) cluster: Option<ClusterId>,
}

/// Opens the upload, or finds the one that was opened earlier with the same key. If an earlier call with the caller's
/// key has failed over, finds its last session (P4).
pub(super) async fn open(
    router: &Arc<Router>,
    key: UploadKey,
    path: &RemotePath,
    expected: UploadHints,
    options: &UploadOptions,
) -> Result<OpenOutcome, Error> {
    let open = |key, only_existing| Box::pin(open_session(router, key, path, expected, options, only_existing));
    let mut opened = open(key, false).await?;
    while let OpenOutcome::InCluster(session, UploadOutcome::Aborted) = &opened
        && options.key.is_some()
        && session.first_advice.is_some()
    {
        let successor = session.key.successor(key.born);
        match open(successor, true).await {
            Err(error) if error.error_code() == ErrorCode::UploadNotFound => break,
            found => opened = found?,
        }
    }
    Ok(opened)
}

async fn open_session(
    router: &Arc<Router>,
    key: UploadKey,
    path: &RemotePath,
    expected: UploadHints,
    options: &UploadOptions,
    only_existing: bool,
) -> Result<OpenOutcome, Error> {
    let PurposeFields { metadata, purpose } = purpose::encode(router, options)?;
    let avoided_cluster_ids = avoided_clusters(router, None);
    let home = expected.cluster.map_or_else(|| router.home_id(), |id| id.bytes().to_vec().into());
    let request = names::OpenUploadRequest {
        idempotency_key: key.key.bytes().to_vec().into(),
        key_born_millis: key.born.as_millis(),
        path: path.to_string(),
        size_hint: expected.size,
        is_sparse: expected.is_sparse,
        condition: Some(options.condition.into()),
        metadata,
        purpose,
        repeatable: expected.repeatable,
        chunk_bytes_max: expected.chunk_bytes_max,
        // A supernode of release 0.4.0 ignores the avoided clusters.
        home_cluster_id: if avoided_cluster_ids.contains(&home) { Bytes::new() } else { home },
        avoided_cluster_ids,
        only_existing,
        only_checks_quotas: false,
        request_id: router.item_request_id(),
        writer_site: router.writer_site().await,
    };
    let is_small = expected.size.is_some_and(|size| size <= BATCHED_FILE_BYTES_MAX);
    let convoy = (expected.repeatable && is_small).then(|| router.join_convoy());
    let batched = if request.repeatable { router.try_batch(router, request.clone()).await } else { None };
    let wire = match batched.map(|outcome| router.to_item_result("open upload", outcome.reply, outcome.refusal)) {
        // If the token was rejected, fall back to an unbatched call, which logs in again if it can.
        Some(result) if !result.as_ref().is_err_and(Error::is_token_rejected) => result?,
        _ => send_open(router, &request).await?,
    };
    let outcome = UploadOutcome::of(wire.status.clone().unwrap_or_default())?;
    let (location, outcome) = match (wire.cluster.clone(), outcome) {
        (Some(location), outcome) => (location, outcome),
        (None, UploadOutcome::Published(entry)) => return Ok(OpenOutcome::Inline(entry)),
        (None, _) => return Err(Error::protocol("an upload without a cluster")),
    };
    let is_valid =
        wire.chunk_bytes.is_power_of_two() && (CHUNK_BYTES_MIN..=CHUNK_BYTES_MAX).contains(&wire.chunk_bytes);
    if !is_valid {
        return Err(Error::protocol(format!("a chunk length of {} bytes", wire.chunk_bytes)));
    }
    let session = OpenedUpload {
        cluster: router.cluster(&location)?,
        cluster_id: Router::cluster_id(&location)?,
        cluster_policy: wire.cluster_policy.map(ClusterPolicy::from).unwrap_or_default(),
        buffers: BufferPool::default(),
        is_at_target: AtomicBool::new(false),
        liveness: Arc::new(Liveness::new()),
        first_advice: wire.failover.clone(),
        router: Arc::clone(router),
        key,
        upload: UploadId::new(wire.upload_id),
        path: path.clone(),
        chunk_bytes: wire.chunk_bytes,
        cluster_name: location.name,
        request: names::OpenUploadRequest { only_existing: false, ..request },
        convoy,
        ticket: TicketCache::new(ticket_of(router, &wire)),
    };
    router.cluster_failures.record_other_clusters(session.may_fail_over());
    Ok(OpenOutcome::InCluster(Arc::new(session), outcome))
}

async fn send_open(router: &Router, request: &names::OpenUploadRequest) -> Result<names::UploadSession, Error> {
    let spec = CallSpec::leader("open upload", router.supernodes());
    let clock = &router.settings.seams.clock;
    // A pause for each of many refused files would hold up the other files in a mount's queue.
    let mut retries = if router.cluster_failures.expects_shortage(clock.now()) { 0 } else { MISSING_CLUSTER_RETRIES };
    loop {
        let error = match router.ask(spec, request.clone()).await {
            Err(error) if error.error_code() == ErrorCode::NotEnoughClusters => error,
            outcome => return outcome,
        };
        if retries == 0 {
            router.cluster_failures.record_shortage(clock.now());
            return Err(error);
        }
        retries -= 1;
        clock.sleep(MISSING_CLUSTER_PAUSE).await;
    }
}

/// The ids of the clusters that this process has recently found unreachable, and that of `suspect`.
fn avoided_clusters(router: &Router, suspect: Option<ClusterId>) -> Vec<Bytes> {
    let mut ids = router.cluster_failures.unreachable(router.settings.seams.clock.now());
    if let Some(suspect) = suspect.filter(|suspect| !ids.contains(suspect)) {
        ids.truncate(AVOIDED_CLUSTERS_MAX - 1);
        ids.push(suspect);
    }
    ids.iter().take(AVOIDED_CLUSTERS_MAX).map(|id| Bytes::copy_from_slice(id.bytes())).collect()
}

fn ticket_of(router: &Router, wire: &names::UploadSession) -> Ticket {
    Ticket::new(&wire.ticket, wire.ticket_expires_in_millis, &router.settings.seams.clock)
}

impl From<Condition> for names::Condition {
    fn from(condition: Condition) -> Self {
        let none = names::Condition::default();
        match condition {
            Condition::Any => none,
            Condition::Absent => Self { if_absent: true, ..none },
            Condition::Present => Self { if_present: true, ..none },
            Condition::Version(version) => Self { if_version: Some(version.get()), ..none },
        }
    }
}

impl OpenedUpload {
    /// Whether the client can send everything again. If so, the supernodes are allowed to lose the session.
    pub(super) fn is_repeatable(&self) -> bool {
        self.request.repeatable
    }

    pub(super) fn may_fail_over(&self) -> bool {
        self.first_advice.as_ref().is_some_and(|advice| advice.has_other_clusters)
    }

    /// Fails if the upload has given up its cluster.
    pub(super) fn check_cluster(&self) -> Result<(), Error> {
        if !self.liveness.is_given_up() {
            return Ok(());
        }
        let message = format!("cluster {} is unreachable or has failed", self.cluster_name);
        let error = RpcError::new(Kind::Retry, ErrorCode::ClusterUnreachable, message).hint("repeat the upload");
        Err(Error::Call { call: "upload", source: self.router.attach_request_id(Box::new(error)) })
    }

    pub(super) fn can_keep_chunks_of(&self, base: &BaseVersion) -> bool {
        (base.cluster, base.chunk_bytes) == (self.cluster_id, self.chunk_bytes)
    }

    /// Sends a `message` with the upload's ticket to the cluster. Once bytes have moved, waits longer for a busy
    /// cluster.
    pub(super) async fn ask<Q: Rpc>(
        &self,
        spec: CallSpec<'_>,
        message: impl Fn(Bytes) -> Q + Send + Sync,
    ) -> Result<Q::Reply, Error> {
        self.check_cluster()?;
        let spec = CallSpec { busy_give_up_after: self.router.transfer_retry_timeout(), ..spec };
        self.ticket.ask(&self.router, spec, &|| Box::pin(self.request_ticket()), message).await
    }

    /// Sends a `message` with the upload's ticket in a batch, if the file is small. See [`Router::try_batch`].
    pub(super) async fn try_batch<Q: Batched<Owner = Cluster>>(
        &self,
        message: impl Fn(Bytes) -> Q,
    ) -> Option<Q::Reply> {
        let is_small = self.request.size_hint.is_some_and(|size| size <= self.chunk_bytes.min(BATCHED_FILE_BYTES_MAX));
        let reply = is_small.then(|| self.router.try_batch(&self.cluster, message(self.ticket.latest())));
        // The item is queued first, because the batch may leave as soon as the upload has arrived.
        if let Some(step) = Q::STEP {
            self.arrive(step);
        }
        reply?.await
    }

    /// Tells the batches of `step` not to wait for this upload any longer.
    pub(super) fn arrive(&self, step: Step) {
        if let Some(member) = &self.convoy {
            member.arrive(step);
        }
    }

    /// Asks the supernodes for the current state of the upload.
    pub(super) async fn fetch_outcome(&self) -> Result<UploadOutcome, Error> {
        UploadOutcome::of(send_open(&self.router, &self.request).await?.status.unwrap_or_default())
    }

    /// Replaces `error`, if the cluster has found `size` bytes to exceed the ticket, by the supernodes' refusal of that
    /// size. Only they know whose limit it is. The error stays if the size fits by now, or if they cannot tell.
    pub(super) async fn explain_overrun(&self, error: Error, size: u64) -> Error {
        if error.error_code() != ErrorCode::OverReservation {
            return error;
        }
        let size_hint = Some(size.max(self.request.size_hint.unwrap_or(0)));
        let request = names::OpenUploadRequest { size_hint, only_checks_quotas: true, ..self.request.clone() };
        match Box::pin(self.router.ask(CallSpec::leader("upload", self.router.supernodes()), request)).await {
            Err(refusal) if refusal.error_code() == ErrorCode::Quota => refusal,
            _ => error,
        }
    }

    /// Reads the upload's status. Does not reopen the upload if the supernodes have lost its session.
    pub(super) fn status(&self) -> BoxFuture<'_, Result<names::UploadStatus, Error>> {
        let request = names::GetUploadRequest { upload_id: self.upload.get(), wait_millis: 0 };
        let spec = CallSpec::leader("get upload", self.router.supernodes());
        Box::pin(self.router.ask(spec, request))
    }

    /// Replaces the ticket by one with the room that the quotas leave at present.
    pub(super) async fn renew_ticket(&self) -> Result<(), Error> {
        self.ticket.replace(self.request_ticket().await).map(drop)
    }

    async fn request_ticket(&self) -> Result<Ticket, Error> {
        let wire = self.reopen(None).await?;
        // This also stops the keep-alive requests of an idle upload, which no watch covers.
        if wire.failover.as_ref().is_some_and(|advice| advice.is_retired) {
            self.router.cluster_failures.record_unreachable(self.cluster_id, self.router.settings.seams.clock.now());
            self.liveness.give_up(true);
        }
        Ok(ticket_of(&self.router, &wire))
    }

    /// Repeats the request that opened the upload, and learns the cluster's current members. The reply's advice assumes
    /// that the cluster `suspect` is unreachable. Fails if the session was aborted or lost.
    pub(super) async fn reopen(&self, suspect: Option<ClusterId>) -> Result<names::UploadSession, Error> {
        let avoided_cluster_ids = avoided_clusters(&self.router, suspect);
        let request = names::OpenUploadRequest { avoided_cluster_ids, ..self.request.clone() };
        let wire = send_open(&self.router, &request).await?;
        if wire.upload_id == self.upload.get() {
            // An aborted upload gets no ticket, which the cluster would report as a missing right.
            if wire.status.as_ref().is_some_and(|status| status.state() == names::UploadState::Aborted) {
                let message = format!("upload {} was aborted", self.upload);
                let source = Box::new(RpcError::new(Kind::Conflict, ErrorCode::UploadEnded, message));
                return Err(Error::Call { call: "renew the ticket", source });
            }
            if let Some(location) = &wire.cluster {
                self.router.cluster(location)?;
            }
            return Ok(wire);
        }
        Err(if self.is_repeatable() {
            Error::Refused {
                code: ErrorCode::SessionLost.into(),
                message: "the supernodes have a different session for the upload's key".to_owned(),
            }
        } else {
            Error::protocol("a different upload for the same key")
        })
    }
}

/// Commits an abort at the supernodes, so that `upload` will never be published. If the upload has already ended,
/// returns its outcome instead.
pub(super) fn abort(
    router: &Router,
    upload: UploadId,
    give_up_after: Duration,
) -> BoxFuture<'_, Result<UploadOutcome, Error>> {
    Box::pin(async move { UploadOutcome::of(send_abort(router, upload, give_up_after).await?) })
}

/// Like [`abort`], but also accepts a published version that has been released since, and so has no entry.
pub(super) async fn send_abort(
    router: &Router,
    upload: UploadId,
    give_up_after: Duration,
) -> Result<names::UploadStatus, Error> {
    let request = names::AbortUploadRequest { upload_id: upload.get() };
    let spec = CallSpec { give_up_after: Some(give_up_after), ..CallSpec::leader("abort upload", router.supernodes()) };
    router.ask(spec, request).await
}
