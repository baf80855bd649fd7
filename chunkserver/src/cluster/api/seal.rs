//! `Seal`: finalizes an upload's content, requests its publication, and waits for the outcome.
//!
//! Invariant: a reply reports "published" or "refused" only after the names group has committed that outcome. This
//! cluster's log also records the outcome, possibly after the reply. After any failure the client can repeat the
//! request, at this leader or the next, and gets the recorded outcome (P4).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::error::Kind;
use common::ids::{AttemptId, Digest, DiskId, NodeId, UploadId};
use common::lifecycle::Upload;
use common::time::WallTime;
use prost::Message;
use proto::bulk::ranking::position;
use proto::bulk::receipt::Receipt;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::{reply::Reply, sealed_reply::Result as Sealed};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::files::v1::seal_reply::Outcome;
use proto::ticket::Body;
use proto::ticket::v1::Upload as UploadTicket;
use proto::trace::TraceParent;
use proto::{BATCHED_FILE_BYTES_MAX, CHUNKS_PER_VERSION_MAX, CONTROL_MESSAGE_BYTES_MAX};
use tokio::task::JoinError;

use super::kept_chunks::{self, Sealer};
use crate::cluster::Cluster;
use crate::cluster::core::durability::Spread;
use crate::cluster::core::seal::{self as core, ClaimedContent, KeptChunk, SealRequirements, Verdict};
use crate::cluster::leadership::Leadership;
use crate::cluster::publish::outcome::{self, SealedContent, reply};
use crate::cluster::publish::unpublished::{PreferredReplica, SealedVersion};
use crate::cluster::repair::chunk_copies::deficits_of;
use crate::cluster::store::{upload, version};
use crate::cluster::uploads::OpenUpload;

/// Seals of up to this many chunks are checked inline, larger ones on a blocking thread.
const CHUNKS_INLINE_MAX: usize = 32;
/// Limit on copies in one chunk's receipt.
pub(super) const COPIES_MAX: usize = 8;

pub(super) fn seal(
    cluster: Arc<Cluster>,
    request: wire::SealRequest,
    ticket: Body,
) -> impl Future<Output = Result<wire::SealReply, RpcError>> {
    seal_as(Sealer::Client, cluster, request, ticket)
}

pub(crate) async fn seal_as(
    sealer: Sealer,
    cluster: Arc<Cluster>,
    request: wire::SealRequest,
    ticket: Body,
) -> Result<wire::SealReply, RpcError> {
    let (ticket, uploader) = cluster.upload_ticket(ticket, request.upload_id)?;
    let leadership = cluster.require_leadership()?;
    let upload = UploadId::new(request.upload_id);
    let wait_millis = request.wait_millis;
    // An upload that this leader opened needs no query. Its state is checked again when the seal is applied.
    let known = match leadership.uploads.find(upload) {
        Some(_) => Some(Upload::Open),
        None if !leadership.uploads.may_have_row(upload) => None,
        None => cluster.read_local(move |connection| upload::find(connection, upload)).await?.map(|row| row.state),
    };
    // Register the waiter before the seal is committed, so that the outcome cannot be missed.
    let decided = cluster.outcomes.wait(upload.version());
    match known {
        Some(Upload::Sealed) => {
            check_content(&cluster, &request).await?;
            return outcome::wait(&cluster, decided, upload.version(), None, wait_millis).await;
        }
        Some(Upload::Abandoned) => return Ok(reply(Outcome::Abandoned(wire::Abandoned {}))),
        Some(Upload::Open) | None => cluster.check_formed()?,
    }
    // An empty file has no chunks, so no plan has opened its upload.
    let open = cluster.open_upload(&leadership, upload, ticket.chunk_bytes).await?;
    let mut kept = BTreeMap::new();
    if let Some(wanted) = &request.kept {
        kept = kept_chunks::find(&cluster, sealer, &ticket, uploader.user, wanted).await?;
        let indices: Vec<u32> = wanted.indices.iter().copied().filter(|index| !kept.contains_key(index)).collect();
        if !indices.is_empty() {
            return Ok(reply(Outcome::Need(wire::NeedChunks { indices })));
        }
    }
    let (sealed, content) = try_seal(&cluster, &leadership, &ticket, open, request, Arc::new(kept)).await?;
    if matches!(sealed.result(), Sealed::Now | Sealed::Before | Sealed::Otherwise | Sealed::Abandoned) {
        leadership.uploads.record_end(upload, cluster.clock.now());
    }
    match sealed.result() {
        Sealed::Now | Sealed::Before => {
            if let Some(content) = &content {
                leadership.unpublished.add(content.sealed);
            }
            outcome::wait(&cluster, decided, upload.version(), content, wait_millis).await
        }
        Sealed::Otherwise => Err(sealed_with_other_content(upload)),
        Sealed::Abandoned => Ok(reply(Outcome::Abandoned(wire::Abandoned {}))),
        Sealed::NeedChunks => Ok(reply(Outcome::Need(wire::NeedChunks { indices: sealed.need }))),
        Sealed::Unknown | Sealed::Malformed | Sealed::Unspecified => {
            let message =
                format!("upload {upload} could not be sealed: the request contradicts the upload's recorded state");
            Err(RpcError::new(Kind::Fatal, ErrorCode::Seal, message))
        }
    }
}

/// Checks that a sealed upload has the same content as the request.
async fn check_content(cluster: &Cluster, request: &wire::SealRequest) -> Result<(), RpcError> {
    let upload = UploadId::new(request.upload_id);
    let row = cluster.read_local(move |connection| version::find(connection, upload.version())).await?;
    match row {
        Some(row) if !row.matches_content(request.size, &request.digest) => Err(sealed_with_other_content(upload)),
        Some(_) | None => Ok(()),
    }
}

fn sealed_with_other_content(upload: UploadId) -> RpcError {
    let message = format!("upload {upload} was already sealed with different content");
    RpcError::new(Kind::Conflict, ErrorCode::UploadEnded, message).hint("ask for its outcome")
}

/// Commits the seal if the receipts suffice. If this request is the one that sealed the upload, also returns the
/// content.
async fn try_seal(
    cluster: &Arc<Cluster>,
    leadership: &Leadership,
    ticket: &UploadTicket,
    open: OpenUpload,
    request: wire::SealRequest,
    kept: Arc<BTreeMap<u32, KeptChunk>>,
) -> Result<(log::SealedReply, Option<SealedContent>), RpcError> {
    if request.receipts.len() > CHUNKS_PER_VERSION_MAX as usize {
        let message = format!("a version may have at most {CHUNKS_PER_VERSION_MAX} chunks");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::TooManyChunks, message));
    }
    let topology = cluster.topology.view().await?;
    let disks = topology.disks_for_seal();
    let keys = leadership.keys();
    let size_max = ticket.file_size_max();
    let copies = ticket.copies;
    let copies_min = match open.has_single_copies && cluster.has_automatic_durability() {
        true => 1,
        false => cluster.copies_min(&topology).min(copies as usize),
    };
    let modified_wall_millis = cluster.clock.wall().as_millis();
    let kept_content = request.kept.as_ref().map(|it| kept_chunks::describe(it.version, &kept, open.chunk_bytes));
    let (chunks, kept_chunks) = (request.receipts.len() + kept.len(), Arc::clone(&kept));
    let work = move || {
        let terms = SealRequirements {
            number: open.number,
            version: UploadId::new(request.upload_id).version(),
            chunk_bytes: open.chunk_bytes,
            size_max,
            copies_min,
            keys: &keys,
            disks: &disks,
        };
        evaluate(&terms, &request, &kept_chunks, copies, modified_wall_millis, !open.recorded)
    };
    let judged = if chunks <= CHUNKS_INLINE_MAX {
        work()?
    } else {
        // Verifying two MACs per chunk is slow, and this thread also handles heartbeats.
        let panicked = |error: JoinError| RpcError::new(Kind::Fatal, ErrorCode::Panic, error.to_string());
        tokio::task::spawn_blocking(work).await.map_err(panicked)??
    };
    let command = match judged {
        Ok(command) => command,
        Err(need) => return Ok((log::SealedReply { result: Sealed::NeedChunks.into(), need }, None)),
    };
    let content = content(&command, &kept)?;
    leadership.unpublished.remember_seal(&content.sealed);
    // Pass these attempts to the write quota even if this ticket has no size limit, because the user may still have had
    // a quota when the chunks were planned.
    let attempts = command.chunks.iter().filter_map(|chunk| AttemptId::try_from(chunk.attempt.as_ref()).ok());
    let named: BTreeSet<AttemptId> = attempts.collect();
    let deficits = deficits_of(&topology, &command);
    match cluster.commit(leadership.epoch, log::command::Command::Seal(command)).await? {
        Reply::Sealed(sealed) if sealed.result() == Sealed::Now => {
            cluster.metrics.sealed.inc();
            if let Some(kept_content) = kept_content {
                leadership.unpublished.remember_kept(content.sealed.version, kept_content);
            }
            let kept_bytes = kept.values().map(|chunk| chunk.length).sum();
            cluster.metrics.kept_bytes.inc_by(kept_bytes);
            // The bucket's replication factor may have been raised since the update's base version was written. A
            // kept chunk without nodes is in a tier.
            if kept.values().any(|chunk| (1..copies as usize).contains(&chunk.nodes.len())) {
                leadership.repairs.request_survey();
            }
            leadership.repairs.enqueue_sealed(deficits, cluster.clock.now());
            // Kept chunks take no new space.
            let (upload, written) = (content.sealed.version.upload(), content.sealed.size.saturating_sub(kept_bytes));
            leadership.uploads.record_seal(upload, &named, written, cluster.clock.now());
            Ok((sealed, Some(content)))
        }
        Reply::Sealed(other) => Ok((other, None)),
        _ => Ok((log::SealedReply::default(), None)),
    }
}

/// Extracts from `command` the fields needed for the reply to the client.
fn content(command: &log::Seal, kept: &BTreeMap<u32, KeptChunk>) -> Result<SealedContent, RpcError> {
    let digest = Digest::try_from(command.digest.as_ref())
        .map_err(|error| RpcError::new(Kind::Invalid, ErrorCode::Invalid, error.to_string()))?;
    let mut spread = Spread::new();
    for (index, chunk) in (0..).zip(&command.chunks) {
        let nodes = chunk.copies.iter().map(|copy| NodeId::new(copy.node_id));
        let nodes = nodes.chain(kept.get(&index).into_iter().flat_map(|kept| kept.nodes.iter().copied()));
        *spread.entry(nodes.collect()).or_default() += 1;
    }
    Ok(SealedContent {
        sealed: SealedVersion {
            version: UploadId::new(command.upload_id).version(),
            size: command.size,
            digest,
            modified: WallTime::from_millis(command.modified_wall_millis),
            trace: TraceParent::handled(),
            replica: preferred_replica(command),
        },
        spread,
        copies_wanted: command.copies,
    })
}

/// Returns `None` unless the version is small, and has one chunk that it does not keep from another version.
fn preferred_replica(command: &log::Seal) -> Option<PreferredReplica> {
    let [chunk] = command.chunks.as_slice() else { return None };
    let attempt = AttemptId::try_from(chunk.attempt.as_ref()).ok()?;
    let node = chunk.copies.iter().map(|copy| NodeId::new(copy.node_id)).min_by_key(|node| position(attempt, *node))?;
    (command.size <= BATCHED_FILE_BYTES_MAX).then_some(PreferredReplica { node, attempt })
}

/// Returns the command that seals the upload, or the chunks that must be sent again.
fn evaluate(
    terms: &SealRequirements<'_>,
    request: &wire::SealRequest,
    kept: &BTreeMap<u32, KeptChunk>,
    copies_wanted: u32,
    modified_wall_millis: u64,
    unrecorded: bool,
) -> Result<Result<log::Seal, Vec<u32>>, RpcError> {
    let invalid = |message: String| RpcError::new(Kind::Invalid, ErrorCode::Invalid, message);
    let receipts = request
        .receipts
        .iter()
        .map(Receipt::try_from)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| invalid(error.to_string()))?;
    if receipts.iter().any(|receipt| receipt.copies.len() > COPIES_MAX) {
        return Err(invalid(format!("a receipt may name at most {COPIES_MAX} copies")));
    }
    let digest = Digest::try_from(request.digest.as_ref()).map_err(|error| invalid(error.to_string()))?;
    let claim = ClaimedContent { receipts: &receipts, kept, size: request.size, digest };
    let verdict = core::evaluate(terms, &claim)
        .map_err(|refusal| RpcError::new(refusal.kind(), refusal.code(), refusal.to_string()))?;
    let copies = match verdict {
        Verdict::NeedChunks(indices) => return Ok(Err(indices)),
        Verdict::Sealable(copies) => copies,
    };
    let mut chunks: BTreeMap<u32, log::SealedChunk> =
        kept.iter().map(|(index, kept)| (*index, sealed_chunk(kept.attempt, kept.length, kept.digest, &[]))).collect();
    for (Receipt { statement: said, .. }, copies) in receipts.iter().zip(&copies) {
        chunks.insert(said.index, sealed_chunk(said.attempt, said.length, said.digest, copies));
    }
    let command = log::Seal {
        upload_id: request.upload_id,
        upload_number: terms.number.get(),
        size: request.size,
        digest: request.digest.clone(),
        modified_wall_millis,
        chunk_bytes: unrecorded.then_some(terms.chunk_bytes),
        copies: copies_wanted,
        chunks: chunks.into_values().collect(),
    };
    if command.encoded_len() > CONTROL_MESSAGE_BYTES_MAX / 2 {
        return Err(invalid("the manifest is too large".to_owned()));
    }
    Ok(Ok(command))
}

fn sealed_chunk(attempt: AttemptId, length: u64, digest: Digest, copies: &[(NodeId, DiskId)]) -> log::SealedChunk {
    log::SealedChunk {
        attempt: attempt.to_bytes().to_vec().into(),
        length,
        digest: digest.bytes().to_vec().into(),
        copies: copies
            .iter()
            .map(|(node, disk)| log::Copy { node_id: node.get(), disk_id: disk.bytes().to_vec().into() })
            .collect(),
    }
}
