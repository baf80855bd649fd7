//! Appends a batch with an upload that keeps the file's chunks. It is published only if the file is still unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{Digest, VersionId};
use futures::{StreamExt, TryStreamExt, stream};
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1::{MountWrite, Target};
use proto::names::v1::UploadState;
use proto::objects::Purpose;

use super::batches::Batch;
use super::destination::Destination;
use crate::download::{Extent, Reader};
use crate::error::Error;
use crate::pace::usual_window;
use crate::progress::Progress;
use crate::routing::Router;
use crate::upload::draft::{Draft, DraftChunk, DraftOptions, DraftOutcome};
use crate::upload::session;

/// How often a cluster may ask for further chunks of one upload.
pub(super) const PUBLISH_TRIES_MAX: u32 = 8;
const IN_FLIGHT_BYTES_MAX: u64 = 64 << 20;

/// The number of chunks of `draft` that an append holds in memory and sends in parallel.
pub(super) fn chunks_at_once(router: &Router, draft: &Draft) -> usize {
    let fitting = (IN_FLIGHT_BYTES_MAX / draft.chunk_bytes()) as usize;
    fitting.min(usual_window(router.settings.limits.upload_chunks_in_flight_max)).max(1)
}

pub(super) struct AppendUpload<'a> {
    router: &'a Router,
    base: Reader,
    batch: &'a Batch,
    draft: Draft,
    chunks: BTreeMap<u32, DraftChunk>,
    /// The indices of the chunks to store before the next attempt to publish.
    needed: Vec<u32>,
}

/// A certain result of an attempt to publish.
pub(super) enum Publication {
    Done { version: VersionId, digest: Option<Digest> },
    NeedsChunks,
    Failed(Error),
}

impl<'a> AppendUpload<'a> {
    pub(super) async fn open(
        router: &'a Arc<Router>,
        file: &Destination,
        batch: &'a Batch,
        time_nanos: i64,
    ) -> Result<Self, Error> {
        let (file, base) = file.open(router).await?;
        let if_digest = base.entry().digest().map(|digest| digest.bytes().to_vec().into()).unwrap_or_default();
        let target = Some(Target { if_digest, ..file.target(batch.growth(), time_nanos) });
        let purpose = Some(Box::new(Purpose::Mount(MountWrite { target, in_place: true, ..MountWrite::default() })));
        let metadata = BTreeMap::from([(MODIFIED_NANOS.to_owned(), time_nanos.to_string())]);
        let start = base.entry().size().get();
        let size = start + batch.length();
        let options = DraftOptions { size: Some(size), base: Some(base.clone()), metadata, purpose, size_min: 0 };
        let draft = Draft::open(router, &file.entry.path, options).await?;
        let needed =
            (start / draft.chunk_bytes()..size.div_ceil(draft.chunk_bytes())).map(|index| index as u32).collect();
        Ok(Self { router, base, batch, draft, chunks: BTreeMap::new(), needed })
    }

    /// The size of the new version.
    pub(super) fn size(&self) -> u64 {
        self.base.entry().size().get() + self.batch.length()
    }

    /// Whether the upload would wait for the failed cluster of the file, although other clusters could take the batch.
    pub(super) async fn lacks_base(&self) -> bool {
        !self.draft.has_base()
            && self.router.cluster_failures.may_fail_over() == Some(true)
            && !self.base.is_reachable().await
    }

    pub(super) async fn store_needed(&mut self, progress: &Progress) -> Result<(), Error> {
        let at_once = chunks_at_once(self.router, &self.draft);
        let storing = stream::iter(std::mem::take(&mut self.needed)).map(|index| self.store(index, progress));
        let stored: Vec<DraftChunk> = storing.buffer_unordered(at_once).boxed().try_collect().await?;
        self.chunks.extend(stored.into_iter().map(|chunk| (chunk.index(), chunk)));
        Ok(())
    }

    async fn store(&self, index: u32, progress: &Progress) -> Result<DraftChunk, Error> {
        let chunk = Extent::clamped(u64::from(index) * self.draft.chunk_bytes(), self.draft.chunk_bytes(), self.size());
        let added = chunk.within(self.base.entry().size().get(), self.size()).unwrap_or(Extent::whole(0));
        let mut parts = self.base.read_parts(chunk.start, chunk.length()).await?;
        parts.extend(self.batch.read(added, &self.router.buffers).await?);
        let stored = self.draft.store(index, parts).await?;
        progress.record_transferred(added.length());
        Ok(stored)
    }

    /// After an error, the version may or may not be published.
    pub(super) async fn publish(&mut self) -> Result<Publication, Error> {
        let cause = match self.draft.finish(self.size(), &self.chunks, Some(&self.base)).await {
            Ok(DraftOutcome::Published(receipt)) => {
                return Ok(Publication::Done { version: receipt.version, digest: Some(receipt.digest) });
            }
            Ok(DraftOutcome::Need(needed)) => {
                self.needed = needed;
                return Ok(Publication::NeedsChunks);
            }
            Err(Error::UploadFailed { source, .. }) => return Ok(Publication::Failed(*source)),
            Err(error) => error,
        };
        let router = self.router;
        let status = session::send_abort(router, self.draft.id(), router.settings.limits.outcome_wait_max).await?;
        match status.state() {
            UploadState::Published => Ok(Publication::Done { version: self.draft.id().version(), digest: None }),
            UploadState::Refused => {
                Ok(Publication::Failed(Error::Refused { code: status.refused_code, message: status.refused_message }))
            }
            UploadState::Aborted => Ok(Publication::Failed(cause)),
            UploadState::Open | UploadState::Unspecified => Err(cause),
        }
    }
}
