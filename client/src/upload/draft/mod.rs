//! An open upload whose chunks are stored in any order and any number of times. [`finish`] chooses the chunks that
//! form the version, and may keep the others from a base version without reading them.
//!
//! Invariant: while a draft or one of its chunks exists, the upload is aborted only if it can never be published, or
//! if its cluster fails before it is [held](Draft::hold). After that, the caller may have no other copy of the chunks.

mod finish;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::UploadId;
use common::path::RemotePath;
use common::task;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::objects::Purpose;
use proto::{ASKED_CHUNK_BYTES_MIN, CHUNKS_PER_VERSION_MAX, chunk_size};
use tokio::runtime::Handle;

pub use finish::DraftOutcome;

use super::frames::Frames;
use super::plan_cache::PlanCache;
use super::send::{AckedChunk, ChunkSender};
use super::session::{self, OpenOutcome, OpenedUpload, UploadHints, UploadOutcome};
use super::{UploadOptions, UploadReceipt, failed_upload, new_key, plans, read_back};
use crate::download::{BaseVersion, Extent, Reader};
use crate::error::Error;
use crate::routing::Router;

const PLANS_AHEAD_MAX: usize = 4;

/// The options of [`crate::Client::open_draft`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DraftOptions {
    /// The size of the file, if it is known.
    pub size: Option<u64>,
    /// The version whose chunks may be kept. The draft uses its chunk size and its cluster if it can.
    pub base: Option<Reader>,
    /// Metadata stored with the version.
    pub metadata: BTreeMap<String, String>,
    /// `None` for a plain file.
    pub purpose: Option<Box<Purpose>>,
    /// The size that the file has already reached. Matters only if `size` is unknown.
    pub size_min: u64,
}

/// An open upload. It does not expire while a clone or one of its chunks exists. After that it is aborted in the
/// background, unless it may have been sealed.
#[derive(Clone)]
pub struct Draft(Arc<Upload>);

/// A chunk that is stored durably, but is not part of a version yet.
#[derive(Clone)]
pub struct DraftChunk {
    draft: Draft,
    stored: Arc<AckedChunk>,
}

struct Upload {
    session: Arc<OpenedUpload>,
    /// The last handle may be dropped outside the runtime.
    runtime: Handle,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    /// Whether a seal was sent that the cluster has not declined.
    may_be_sealed: bool,
    /// The base that was read last. A repeated seal must not depend on reading it again, because publication may have
    /// released it.
    base: Option<Arc<BaseVersion>>,
}

#[derive(Clone)]
enum Phase {
    /// Chunks can be stored. The sender's planner keeps the upload alive.
    Open(ChunkSender),
    /// The upload takes no more chunks, for this reason. It was published only if it may have been sealed.
    Ended(RpcError),
    Published(UploadReceipt),
    /// The version will never appear, for this reason.
    Failed(RpcError),
}

impl Draft {
    pub(crate) fn open<'a>(
        router: &'a Arc<Router>,
        path: &'a RemotePath,
        options: DraftOptions,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let DraftOptions { size, base, metadata, purpose, size_min } = options;
            let base = match &base {
                Some(reader) => BaseVersion::of_reader(reader).await,
                None => None,
            };
            let of_base = base.as_ref().and_then(|base| {
                chunk_size::of_base(size.unwrap_or(size_min.max(base.size())), base.chunk_bytes, base.digests.len())
            });
            let chunk_bytes = of_base.or_else(|| match size {
                Some(size) => router.chunk_bytes_min().map(|min| chunk_size::for_new_file(size, min)),
                None => chunk_size::for_growing_file(size_min),
            });
            let hints = UploadHints {
                size,
                is_sparse: false,
                repeatable: false,
                chunk_bytes_max: chunk_bytes.map(|bytes| bytes.max(ASKED_CHUNK_BYTES_MIN)),
                cluster: base.as_ref().map(|base| base.cluster),
            };
            let key = new_key(router).await?;
            let options = UploadOptions { metadata, purpose, ..UploadOptions::default() };
            match session::open(router, key, path, hints, &options).await? {
                OpenOutcome::InCluster(session, UploadOutcome::Open) => Ok(Self::new(session, size, base)),
                _ => Err(Error::protocol("an upload that has ended under a new key")),
            }
        })
    }

    fn new(session: Arc<OpenedUpload>, size: Option<u64>, base: Option<Arc<BaseVersion>>) -> Self {
        let kept = base.as_ref().filter(|base| session.can_keep_chunks_of(base)).map_or(0, |base| base.digests.len());
        let count = size.map_or(u64::MAX, |size| size.div_ceil(session.chunk_bytes)).min(CHUNKS_PER_VERSION_MAX.into());
        let plans = PlanCache::for_any_order(session.chunk_bytes, PLANS_AHEAD_MAX, kept as u32..count as u32);
        let state = State { phase: Phase::Open(ChunkSender::new(&session, plans)), may_be_sealed: false, base };
        Self(Arc::new(Upload { session, runtime: Handle::current(), state: Mutex::new(state) }))
    }

    /// The id of the upload, which is also that of its version.
    pub fn id(&self) -> UploadId {
        self.0.session.upload
    }

    /// The length of every chunk but the file's last.
    pub fn chunk_bytes(&self) -> u64 {
        self.0.session.chunk_bytes
    }

    /// Whether the draft has read the manifest of its base.
    pub(super) fn has_base(&self) -> bool {
        self.0.state.lock().base.is_some()
    }

    /// Whether the draft is published, or takes no more chunks for another reason.
    pub fn is_over(&self) -> bool {
        !matches!(self.0.state.lock().phase, Phase::Open(_))
    }

    /// Whether the cluster may have sealed the draft. If the publication is then refused, the chunks stay readable for
    /// the cluster's `mark_undo_window`.
    pub fn may_be_sealed(&self) -> bool {
        self.0.state.lock().may_be_sealed
    }

    /// Stores the concatenation of `parts` as a candidate for chunk `index`. Earlier candidates stay valid.
    ///
    /// # Errors
    /// The chunk is empty or too long, no nodes accept it, or the draft [is over](Draft::is_over). After
    /// [`Error::is_cluster_unreachable`] it is over, and a new draft goes to another cluster.
    pub fn store(&self, index: u32, parts: Vec<Bytes>) -> BoxFuture<'static, Result<DraftChunk, Error>> {
        let draft = self.clone();
        Box::pin(async move {
            let phase = draft.0.state.lock().phase.clone();
            let sender = match phase {
                Phase::Open(sender) => sender,
                Phase::Ended(reason) | Phase::Failed(reason) => return Err(to_error(reason)),
                Phase::Published(_) => {
                    let message = format!("upload {} is already published", draft.id());
                    return Err(Error::Refused { code: ErrorCode::UploadEnded.into(), message });
                }
            };
            let router = &sender.session.router;
            let (_transfer, buffers) = (router.begin_transfer(), router.buffers.clone());
            let length = parts.iter().map(Bytes::len).sum::<usize>() as u64;
            let sent = sender.send_frames(index, length, move || Frames::of_parts(&buffers, parts)).await;
            let stored = Arc::new(draft.end_if_over(sent).await?);
            Ok(DraftChunk { draft, stored })
        })
    }

    /// Makes the stored chunks outlast a pause of this process of up to the supernodes' `session_idle_max`, instead of
    /// the cluster's `upload_silence_max`. Call this before dropping the only other copy of their data. A held draft
    /// waits for a failed cluster until that returns or is retired.
    ///
    /// # Errors
    /// The cluster does not answer, or the draft [is over](Draft::is_over).
    pub fn hold(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.end_if_over(plans::hold(&self.0.session).await).await })
    }

    /// Ends the draft if `outcome` shows that it takes no more chunks. If its cluster is given up, aborts it first.
    async fn end_if_over<T>(&self, outcome: Result<T, Error>) -> Result<T, Error> {
        let error = match outcome {
            Err(error) if error.is_upload_over() || error.is_cluster_unreachable() => error,
            outcome => return outcome,
        };
        if error.is_cluster_unreachable()
            && let Err(unanswered) = Box::pin(failed_upload::abort(&self.0.session.router, self.id())).await
            && unanswered.kind().is_passing()
            && !matches!(unanswered, Error::Refused { .. })
        {
            return Err(unanswered);
        }
        let mut state = self.0.state.lock();
        if matches!(state.phase, Phase::Open(_)) {
            state.phase = Phase::Ended(to_reason(&error));
        }
        Err(error)
    }
}

impl DraftChunk {
    /// The draft that stored the chunk.
    pub fn draft(&self) -> &Draft {
        &self.draft
    }

    /// The chunk's position in the file.
    pub fn index(&self) -> u32 {
        self.stored.receipt.statement.index
    }

    /// In bytes.
    pub fn length(&self) -> u64 {
        self.stored.end.length
    }

    /// Reads `length` bytes from `offset` in the chunk back from its nodes, or fewer at the end of the chunk.
    ///
    /// # Errors
    /// `ChunkNotReadable`, or the cluster does not answer.
    pub fn read(&self, offset: u64, length: u64) -> BoxFuture<'_, Result<Vec<Bytes>, Error>> {
        let wanted = Extent::clamped(offset, length, self.length());
        Box::pin(read_back::read_range(&self.draft.0.session, &self.stored, wanted))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if !self.state.get_mut().may_be_sealed {
            let (router, upload) = (Arc::clone(&self.session.router), self.session.upload);
            let abort = async move {
                if let Err(error) = failed_upload::abort(&router, upload).await {
                    tracing::debug!(%upload, %error, "cannot abort an unused upload; it will expire");
                }
            };
            self.session.router.reporting.spawn_on(task::boxed(abort), &self.runtime);
        }
    }
}

/// A copy of `error` that can be reported repeatedly.
fn to_reason(error: &Error) -> RpcError {
    match error.root_cause() {
        Error::Call { source, .. } => (**source).clone(),
        other => RpcError::new(other.kind(), other.error_code(), common::error::chain(other)),
    }
}

fn to_error(reason: RpcError) -> Error {
    Error::Call { call: "upload", source: Box::new(reason) }
}

impl std::fmt::Debug for Draft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Draft").field("id", &self.id()).field("path", &self.0.session.path).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for DraftChunk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DraftChunk")
            .field("index", &self.index())
            .field("length", &self.length())
            .finish_non_exhaustive()
    }
}
