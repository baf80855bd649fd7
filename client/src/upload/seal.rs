//! Seals an upload: finalizes the version's content at its cluster, and waits until the names group has published or
//! refused the version.
//!
//! Invariant: a seal is idempotent. The client repeats it after every lost answer, even if another leader took over. A
//! missing answer is never treated as an outcome.

use std::sync::atomic::Ordering;
use std::time::Duration;

use common::ids::NodeId;
use proto::error::ErrorCode;
use proto::files::v1 as files;
use proto::files::v1::seal_reply::Outcome;

use super::receipt::CopyPlace;
use super::send::StoredChunks;
use super::session::OpenedUpload;
use super::source::content::Content;
use crate::download::BaseVersion;
use crate::error::Error;
use crate::model::Durability;
use crate::replication::ClusterAck;
use crate::routing::{CallSpec, Step};

/// How long a leader may wait for the names group within one call.
const SERVER_WAIT: Duration = Duration::from_secs(5);

pub(super) enum SealOutcome {
    Published(Publication),
    /// The cluster needs these chunks again.
    Need(Vec<u32>),
    Refused {
        code: String,
        message: String,
    },
    /// The cluster abandoned the upload before the seal.
    Abandoned,
}

/// The leader's report on a published version.
pub(super) struct Publication {
    pub(super) durability: Durability,
    pub(super) places: Vec<CopyPlace>,
}

/// Seals `chunks`, and waits up to [`crate::Limits::outcome_wait_max`] for the outcome.
pub(super) async fn seal(
    session: &OpenedUpload,
    base: Option<&BaseVersion>,
    chunks: &StoredChunks,
    content: Content,
) -> Result<SealOutcome, Error> {
    session.watch(Box::pin(send_seal(session, base, chunks, content))).await
}

async fn send_seal(
    session: &OpenedUpload,
    base: Option<&BaseVersion>,
    chunks: &StoredChunks,
    content: Content,
) -> Result<SealOutcome, Error> {
    let kept = match base.filter(|_| !chunks.kept.is_empty()) {
        Some(base) => Some(base.kept_chunks(chunks.kept.keys().copied().collect()).await),
        None => None,
    };
    let message = |ticket| files::SealRequest {
        ticket,
        upload_id: session.upload.get(),
        receipts: chunks.stored.values().map(|stored| (&stored.receipt).into()).collect(),
        size: content.size,
        digest: content.digest.bytes().to_vec().into(),
        wait_millis: SERVER_WAIT.as_millis() as u32,
        kept: kept.clone(),
    };
    let spec = CallSpec { server_wait: SERVER_WAIT, ..CallSpec::leader("seal", &session.cluster.group) };
    // A seal that waits for other clusters would delay the rest of its batch.
    let is_quick = kept.is_none() && session.cluster_policy.cluster_ack != ClusterAck::Sync;
    let batched = if is_quick { session.try_batch(message).await } else { None };
    let reply = match batched {
        Some(reply) => reply,
        None => {
            session.arrive(Step::Seal);
            session.ask(spec, message).await?
        }
    };
    if let Some(Outcome::Published(published)) = &reply.outcome {
        session.is_at_target.store(published.is_at_target, Ordering::Relaxed);
    }
    match from_reply(reply)? {
        Some(sealed) => Ok(sealed),
        None => wait_for_outcome(session).await,
    }
}

/// Asks for the outcome of the sealed upload for up to `outcome_wait_max`. The wait is extended as long as other
/// clusters copy the upload, or a mount must return its delegation. It cannot last forever: if copying fails, the
/// supernodes refuse the upload, and they revoke an overdue delegation.
async fn wait_for_outcome(session: &OpenedUpload) -> Result<SealOutcome, Error> {
    let clock = &session.router.settings.seams.clock;
    let mut begun = clock.now();
    loop {
        if let Some(sealed) = ask_outcome(session, SERVER_WAIT).await? {
            return Ok(sealed);
        }
        let reason = match session.cluster_policy.cluster_ack {
            ClusterAck::Sync => "other clusters are still copying the file",
            _ => "the cluster has no answer from the supernodes yet",
        };
        session.router.waits.report(begun, "publish", &reason);
        if clock.now().since(begun) >= session.router.settings.limits.outcome_wait_max {
            if session.status().await.is_ok_and(|status| status.replicating || status.awaits_recall) {
                begun = clock.now();
                continue;
            }
            return Err(Error::Call {
                call: "publish",
                source: Box::new(proto::error::RpcError::new(
                    common::error::Kind::Retry,
                    ErrorCode::OutcomePending,
                    "the upload is sealed, but its cluster has no answer from the supernodes",
                )),
            });
        }
    }
}

/// Asks the cluster how the upload ended; `None` if it does not know yet.
pub(super) async fn ask_outcome(session: &OpenedUpload, wait: Duration) -> Result<Option<SealOutcome>, Error> {
    let spec = CallSpec { server_wait: wait, ..CallSpec::leader("get outcome", &session.cluster.group) };
    let (upload_id, wait_millis) = (session.upload.get(), wait.as_millis() as u32);
    let message = |ticket| files::GetOutcomeRequest { ticket, upload_id, wait_millis };
    from_reply(session.ask(spec, message).await?)
}

/// The outcome in a reply; `None` while the names group has not decided.
fn from_reply(reply: files::SealReply) -> Result<Option<SealOutcome>, Error> {
    let outcome = reply.outcome.ok_or_else(|| Error::protocol("a seal without an outcome"))?;
    Ok(match outcome {
        Outcome::Pending(_) => None,
        Outcome::Need(need) => Some(SealOutcome::Need(need.indices)),
        Outcome::Abandoned(_) => Some(SealOutcome::Abandoned),
        Outcome::Refused(refused) => Some(SealOutcome::Refused { code: refused.code, message: refused.message }),
        Outcome::Published(published) => Some(SealOutcome::Published(Publication {
            durability: published.durability.unwrap_or_default().into(),
            places: published.places.into_iter().map(CopyPlace::from).collect(),
        })),
    })
}

impl From<files::CopyPlace> for CopyPlace {
    fn from(wire: files::CopyPlace) -> Self {
        Self { node: NodeId::new(wire.node_id), name: wire.node, host: wire.host, zone: wire.zone, chunks: wire.chunks }
    }
}
