//! Upload: stores one source as one version, completely or not at all.
//!
//! A small file is stored in one step (see [`inline`]). For all other files, [`session`] opens the upload at the
//! supernodes, [`plans`] asks the cluster where to store the chunks, and [`send`] sends the chunks that [`source`]
//! supplies. Then [`seal`] commits the chunks as a version, and [`resend`] resends any chunks that were lost before the
//! seal. If an opened upload fails, [`failed_upload`] commits an abort at the supernodes before reporting the failure,
//! unless it learns that the upload was published after all. If [`failover`] has given up the cluster, the upload then
//! starts again in another one.
//!
//! Invariant (P1, P4): success means that the names group published the version. Failure means that the version will
//! never be published.

mod append;
mod checkpoint;
pub(crate) mod chunked;
mod condition;
mod details;
mod draft;
mod failed_upload;
mod failover;
mod frames;
mod growth;
mod inline;
mod key;
mod liveness;
mod mount_calls;
mod options;
mod plan_cache;
mod plans;
mod purpose;
mod put;
mod read_back;
mod receipt;
mod resend;
mod resume;
mod seal;
mod send;
mod session;
mod source;
mod update;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::bulk::receipt::Receipt;
use proto::error::ErrorCode;
use proto::{ASKED_CHUNK_BYTES_MIN, chunk_size};

pub use append::{AppendError, AppendOptions, Appended};
pub(crate) use append::{append, check_append, upload_blob};
pub use checkpoint::{Checkpoint, ResumeState};
pub use chunked::{
    ChunkBuffer, ChunkWriter, ChunkedOptions, ChunkedUpload, CurrentId, RESUMABLE_CHUNKS_MAX, StoredChunk,
};
pub use condition::Condition;
pub use details::UploadDetails;
pub use draft::{Draft, DraftChunk, DraftOptions, DraftOutcome};
pub(crate) use failed_upload::{abort, abort_saved_upload};
pub use failover::FAILOVERS_MAX;
pub use key::UploadKey;
pub(crate) use mount_calls::{change_files, look_up_node};
pub use options::{OnInterrupt, UploadOptions};
pub use receipt::{CopyPlace, UploadReceipt};
pub(crate) use resume::ResumedUpload;
pub use source::input::Source;
pub use source::stamp::SourceStamp;

use crate::download::BaseVersion;
use crate::error::Error;
use crate::routing::Router;
use failed_upload::FailedUpload;
use plan_cache::PlanCache;
use send::{ChunkSender, StoredChunks};
use session::{OpenOutcome, OpenedUpload, UploadHints, UploadOutcome};
use source::content::Content;
use source::input::Input;
use source::queue::chunk_count;

/// The maximum number of restarts after the supernodes lose an upload's session. They lose a session only if they lose
/// their leader.
const SESSIONS_LOST_MAX: u32 = 5;
/// The number of chunks planned ahead for a stream, which may end at any time.
const STREAM_PLANS_AHEAD_MAX: usize = 2;

/// Creates a key for a new upload, stamped with the cluster time of the names group.
pub(crate) fn new_key(router: &Router) -> BoxFuture<'_, Result<UploadKey, Error>> {
    Box::pin(async move {
        let change_key = router.new_idempotency_key().await?;
        Ok(UploadKey { key: change_key.key, born: change_key.born })
    })
}

/// Which chunks an upload sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SendScope {
    WholeFile,
    /// The whole file, in chunks of at most this many bytes.
    InChunksOf(u64),
    /// The whole file in one chunk, which is sent again if the supernodes lose the session.
    OneChunk,
    /// Only the chunks that differ from the file's current version.
    Changes,
}

/// Runs one upload from beginning to end. With `resumed` it resumes an earlier one.
pub(crate) async fn run(
    router: &Arc<Router>,
    source: Source,
    path: &RemotePath,
    mut options: UploadOptions,
    scope: SendScope,
    resumed: Option<ResumedUpload>,
) -> Result<UploadDetails, Error> {
    let _transfer = router.begin_transfer();
    let beginning = async {
        let input = Input::open(source).await?;
        let key = match options.key {
            Some(key) => key,
            None => new_key(router).await?,
        };
        let is_update = scope == SendScope::Changes;
        let update = if is_update {
            Box::pin(update::announce(router, path, options.purpose.as_deref(), input.repeatable())).await?
        } else {
            None
        };
        Ok((input, key, update))
    };
    let begin = options.shutdown.guard(beginning).await.unwrap_or(Err(Error::Interrupted));
    let (input, key, update) = begin.map_err(|error| failed_upload::not_started_error(path, error))?;
    options.purpose = update.or(options.purpose);
    if let Some(resumed) = &resumed {
        resumed.check_source(input.stamp())?;
    }
    if resumed.is_none()
        && let Some(source) = input.repeatable()
        && let Some(receipt) = Box::pin(inline::store(router, source, key, path, &options)).await?
    {
        return Ok(UploadDetails::unreplicated(receipt));
    }
    Box::pin(store_with_failover(router, input, scope, key, path, &options, resumed.as_ref())).await
}

/// Stores `input` in a cluster. If that cluster is given up and the abort has committed, starts again in another one.
async fn store_with_failover(
    router: &Arc<Router>,
    input: Input,
    scope: SendScope,
    mut key: UploadKey,
    path: &RemotePath,
    options: &UploadOptions,
    resumed: Option<&ResumedUpload>,
) -> Result<UploadDetails, Error> {
    let mut failovers = 0;
    loop {
        let outcome = Box::pin(store_in_cluster(router, input.clone(), scope, &mut key, path, options, resumed)).await;
        let error = match outcome {
            Err(error) if error.is_cluster_unreachable() && failovers < FAILOVERS_MAX => error,
            outcome => return outcome,
        };
        // A retry with the caller's key must find the next session, which a leader of release 0.4.0 cannot do (P4).
        let is_findable = options.key.is_none() || router.has_new_level().await.unwrap_or(false);
        if !is_findable || !input.rewind().await {
            return Err(error);
        }
        // The upload may have lasted longer than a key is valid.
        let Ok(fresh) = new_key(router).await else { return Err(error) };
        key = key.successor(fresh.born);
        failovers += 1;
        router.waits.report_restart(path, &options.progress, &error);
    }
}

/// Describes `input` for the request that opens the upload, including the preferred chunk size and cluster.
fn describe_input(
    router: &Router,
    input: &Input,
    base: Option<&BaseVersion>,
    scope: SendScope,
    resumed: Option<&ResumedUpload>,
) -> UploadHints {
    let expected = input.upload_hints();
    if let (SendScope::OneChunk, Some(size)) = (scope, expected.size) {
        let chunk_bytes_max = Some(size.next_power_of_two().max(ASKED_CHUNK_BYTES_MIN));
        return UploadHints { repeatable: true, chunk_bytes_max, ..expected };
    }
    if let SendScope::InChunksOf(bytes) = scope {
        return UploadHints { chunk_bytes_max: Some(bytes.max(ASKED_CHUNK_BYTES_MIN)), ..expected };
    }
    let chunk_bytes = resumed.map(|resumed| resumed.chunk_bytes).or_else(|| {
        let size = expected.size?;
        let of_base = base.and_then(|base| chunk_size::of_base(size, base.chunk_bytes, base.digests.len()));
        of_base.or_else(|| router.chunk_bytes_min().map(|min| chunk_size::for_new_file(size, min)))
    });
    let chunk_bytes_max = chunk_bytes.map(|bytes| bytes.max(ASKED_CHUNK_BYTES_MIN));
    UploadHints { chunk_bytes_max, cluster: base.map(|base| base.cluster), ..expected }
}

/// Opens the upload, and sends and seals `input`. Starts again if the supernodes lose the session. Sets `key` to that
/// of the session.
async fn store_in_cluster(
    router: &Arc<Router>,
    mut input: Input,
    scope: SendScope,
    key: &mut UploadKey,
    path: &RemotePath,
    options: &UploadOptions,
    resumed: Option<&ResumedUpload>,
) -> Result<UploadDetails, Error> {
    // An upload from a stream reuses no chunks of the previous version, because the stream cannot be reread if the
    // cluster later asks for a skipped chunk.
    let base = match scope == SendScope::Changes && input.repeatable().is_some() {
        true => options.shutdown.guard(Box::pin(BaseVersion::find(router, path))).await.flatten(),
        false => None,
    };
    let mut lost = 0;
    let (receipt, session) = loop {
        let expected = describe_input(router, &input, base.as_deref(), scope, resumed);
        let opening = Box::pin(session::open(router, *key, path, expected, options));
        let opened = options.shutdown.guard(opening).await.unwrap_or(Err(Error::Interrupted));
        let opened = opened.map_err(|error| failed_upload::open_error(error, *key, path, options))?;
        let (session, outcome) = match opened {
            OpenOutcome::InCluster(session, outcome) => (session, outcome),
            OpenOutcome::Inline(entry) => {
                return inline::recover_receipt(router, input.repeatable(), *key, entry, options)
                    .await
                    .map(UploadDetails::unreplicated);
            }
        };
        *key = session.key;
        let known = resumed.map(|resumed| resumed.receipts_for(&session)).unwrap_or_default();
        options.checkpoint.begin(&session, options, input.stamp(), &known);
        match outcome {
            UploadOutcome::Open => {}
            ended => {
                let compared = failed_upload::resolve_ended_session(&session, ended, input, options, resumed.is_some());
                let receipt = Box::pin(compared).await?;
                break (receipt, session);
            }
        }
        let again = input.repeatable().filter(|_| expected.repeatable && lost < SESSIONS_LOST_MAX);
        let (source, sealed) = (input.repeatable(), OnceLock::new());
        let work = Box::pin(send_and_seal(&session, input, base.clone(), options, known, &sealed));
        let cause = match (options.shutdown.guard(work).await, again) {
            (Some(Ok(receipt)), _) => break (receipt, session),
            (Some(Err(error)), Some(again)) if is_session_lost(&error) => {
                tracing::info!(
                    upload = %session.upload,
                    "the supernodes lost the session; restarting the upload"
                );
                options.progress.record_restart();
                (input, lost) = (Input::Repeatable(again), lost + 1);
                continue;
            }
            (Some(Err(error)), _) => error,
            (None, _) if options.on_interrupt == OnInterrupt::Keep => {
                return Err(Error::UploadInterrupted { path: path.clone(), upload: session.upload });
            }
            (None, _) => Error::Interrupted,
        };
        let ending = FailedUpload { session: &session, options, source, sealed: sealed.get().copied() };
        let receipt = Box::pin(ending.abort_or_recover(cause)).await?;
        break (receipt, session);
    };
    Ok(UploadDetails::confirm(&session, receipt).await)
}

fn is_session_lost(error: &Error) -> bool {
    matches!(error, Error::Refused { code, .. } if *code == ErrorCode::SessionLost)
}

async fn send_and_seal(
    session: &Arc<OpenedUpload>,
    input: Input,
    base: Option<Arc<BaseVersion>>,
    options: &UploadOptions,
    known: BTreeMap<u32, Receipt>,
    sealed: &OnceLock<Content>,
) -> Result<UploadReceipt, Error> {
    let limits = &session.router.settings.limits;
    let (size, ahead) = match &input {
        Input::Repeatable(source) => (Some(source.size()), limits.plans_ahead_max),
        Input::Stream(_) => (None, STREAM_PLANS_AHEAD_MAX),
    };
    if let Some(size) = size {
        let chunks = chunk_count(size, session.chunk_bytes)?;
        options.progress.set_total(size, u64::from(chunks));
    }
    if size == Some(0) {
        plans::register(session).await?;
    }
    let base = base.filter(|base| session.can_keep_chunks_of(base));
    // If the previous version has a chunk at the same index, the new chunk is planned only if the two differ.
    let of_base = (0..).take(base.as_ref().map_or(0, |base| base.digests.len()));
    let skipped: BTreeSet<u32> = known.keys().copied().chain(of_base).collect();
    let sending = ChunkSender {
        session: Arc::clone(session),
        plans: plans::start(session, PlanCache::new(session.chunk_bytes, size, ahead, skipped)),
        progress: options.progress.clone(),
        checkpoint: options.checkpoint.clone(),
        known: Arc::new(known),
        base,
    };
    let mut chunks = StoredChunks::default();
    let source = input.repeatable();
    sending.send_all(input.chunks(session, limits.stream_chunks_held_max)?, &mut chunks).await?;
    if let Some(source) = &source {
        growth::send_appended(&sending, &mut chunks, source).await?;
    }
    let content = chunks.content().ok_or_else(|| Error::protocol("chunks with a gap between them"))?;
    let content = *sealed.get_or_init(|| content);
    options.progress.set_total(content.size, u64::from(content.chunks));
    if content.chunks == 0 && source.is_none() {
        plans::register(session).await?;
    }
    let publication = resend::seal_until_done(&sending, &mut chunks, content, source.as_ref()).await?;
    if options.key.is_some() {
        // An earlier process may have sealed the upload with different content. That seal is final, regardless of what
        // this process sent.
        failed_upload::check_published(session, content).await?;
    }
    Ok(session.receipt(content, &chunks, publication))
}
