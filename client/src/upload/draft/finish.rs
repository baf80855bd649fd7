//! Seals a draft with the chunks that its caller has chosen.
//!
//! Invariant (P1, P4): the result is `Published` only if the version has the chosen content, and `UploadFailed` only if
//! that content will never appear.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use proto::CHUNKS_PER_VERSION_MAX;
use proto::error::ErrorCode;

use super::{Draft, DraftChunk, Phase, to_error, to_reason};
use crate::download::{BaseVersion, Reader};
use crate::error::Error;
use crate::upload::failed_upload::{FailedUpload, content_mismatch_error};
use crate::upload::seal::{self, SealOutcome};
use crate::upload::send::{AckedChunk, StoredChunks};
use crate::upload::source::chunk::ChunkEnd;
use crate::upload::source::content::Content;
use crate::upload::{UploadOptions, UploadReceipt, plans, resend};

/// The result of [`Draft::finish`].
#[derive(Clone, PartialEq, Debug)]
pub enum DraftOutcome {
    /// The version is published.
    Published(UploadReceipt),
    /// The chunks at these indices cannot be kept, have the wrong length, or have lost copies. Store them, and finish
    /// the draft again. A chunk that a patch of the base has changed cannot be kept.
    Need(Vec<u32>),
}

impl Draft {
    /// Publishes a file of `size` bytes. Every chunk that is missing from `chunks` is unchanged from `base`. Chunks
    /// after the end of the file are ignored.
    ///
    /// # Errors
    /// `UploadFailed` means that the version will never appear. After any other error the draft is intact: repeat the
    /// call with the same arguments.
    pub fn finish<'a>(
        &'a self,
        size: u64,
        chunks: &'a BTreeMap<u32, DraftChunk>,
        base: Option<&'a Reader>,
    ) -> BoxFuture<'a, Result<DraftOutcome, Error>> {
        Box::pin(async move {
            let _transfer = self.0.session.router.begin_transfer();
            let mut outcome = self.try_finish(size, chunks, base).await;
            if let Ok(DraftOutcome::Need(need)) = &outcome
                && self.forget_outdated_base(need, chunks).await
            {
                outcome = self.try_finish(size, chunks, base).await;
            }
            let mut state = self.0.state.lock();
            match (&outcome, &state.phase) {
                (_, Phase::Published(_) | Phase::Failed(_)) => {}
                (Ok(DraftOutcome::Published(receipt)), _) => state.phase = Phase::Published(receipt.clone()),
                (Err(error @ Error::UploadFailed { .. }), _) => state.phase = Phase::Failed(to_reason(error)),
                _ => {}
            }
            outcome
        })
    }

    /// Like [`crate::upload::UploadDetails::is_at_target`], once the draft is published.
    pub fn is_at_target(&self) -> bool {
        self.0.session.is_at_target.load(Ordering::Relaxed)
    }

    async fn try_finish(
        &self,
        size: u64,
        chunks: &BTreeMap<u32, DraftChunk>,
        base: Option<&Reader>,
    ) -> Result<DraftOutcome, Error> {
        let (phase, may_be_sealed) = {
            let state = self.0.state.lock();
            (state.phase.clone(), state.may_be_sealed)
        };
        match &phase {
            Phase::Failed(reason) => return Err(self.failure(to_error(reason.clone()))),
            Phase::Ended(reason) if !may_be_sealed => return Err(self.failure(to_error(reason.clone()))),
            Phase::Open(_) | Phase::Ended(_) | Phase::Published(_) => {}
        }
        let count =
            u32::try_from(size.div_ceil(self.chunk_bytes())).ok().filter(|count| *count <= CHUNKS_PER_VERSION_MAX);
        let count = count.ok_or_else(|| {
            Error::Invalid(format!("{size} bytes need more than {CHUNKS_PER_VERSION_MAX} chunks of this upload"))
        })?;
        // The digest of a file of one chunk cannot be derived from a manifest.
        let base = match base.filter(|_| count > 1 && (0..count).any(|index| !chunks.contains_key(&index))) {
            Some(reader) => self.read_base(reader).await,
            None => None,
        };
        let (chosen, need) = self.choose_chunks((size, count), chunks, base.as_deref());
        let content = chosen.content().filter(|_| need.is_empty());
        match (phase, content) {
            (Phase::Published(receipt), content) => {
                let is_same = content.is_some_and(|content| content.digest == receipt.digest);
                if is_same { Ok(DraftOutcome::Published(receipt)) } else { Err(self.failure(content_mismatch_error())) }
            }
            (_, Some(content)) => self.seal(&chosen, base.as_deref(), content).await,
            (Phase::Ended(reason), None) => self.abort_or_recover(to_error(reason), None).await,
            (_, None) => Ok(DraftOutcome::Need(need)),
        }
    }

    /// Forgets the base if the cluster asks for its chunks because a fold has released it. The result of that fold has
    /// the same chunks. Returns whether the base must be read again.
    async fn forget_outdated_base(&self, need: &[u32], chunks: &BTreeMap<u32, DraftChunk>) -> bool {
        let Some(base) = self.0.state.lock().base.clone() else { return false };
        let was_kept =
            |index: &u32| !chunks.contains_key(index) && base.unchanged_digest(*index, self.chunk_bytes()).is_some();
        let is_outdated = need.iter().any(was_kept) && base.is_outdated().await;
        if is_outdated {
            self.0.state.lock().base = None;
        }
        is_outdated
    }

    /// Returns the digests of `reader`'s version, if this upload can keep its chunks.
    async fn read_base(&self, reader: &Reader) -> Option<Arc<BaseVersion>> {
        let known = self.0.state.lock().base.clone();
        let base = match known.filter(|base| base.is_read_by(reader)) {
            Some(base) => base,
            None => BaseVersion::of_reader(reader).await?,
        };
        self.0.state.lock().base = Some(Arc::clone(&base));
        self.0.session.can_keep_chunks_of(&base).then_some(base)
    }

    /// Returns the usable chunks of a file of `size` bytes in `count` chunks, and the indices of the others.
    fn choose_chunks(
        &self,
        (size, count): (u64, u32),
        chunks: &BTreeMap<u32, DraftChunk>,
        base: Option<&BaseVersion>,
    ) -> (StoredChunks, Vec<u32>) {
        let (mut chosen, mut need) = (StoredChunks::default(), Vec::new());
        for index in 0..count {
            let length = size.saturating_sub(u64::from(index) * self.chunk_bytes()).min(self.chunk_bytes());
            let kept = base.and_then(|base| base.unchanged_digest(index, length));
            match (chunks.get(&index), kept) {
                (Some(chunk), _) if (chunk.draft.id(), chunk.index(), chunk.length()) == (self.id(), index, length) => {
                    chosen.stored.insert(index, AckedChunk::clone(&chunk.stored));
                }
                (None, Some(digest)) => {
                    chosen.kept.insert(index, ChunkEnd { length, digest, single: None });
                }
                _ => need.push(index),
            }
        }
        (chosen, need)
    }

    async fn seal(
        &self,
        chunks: &StoredChunks,
        base: Option<&BaseVersion>,
        content: Content,
    ) -> Result<DraftOutcome, Error> {
        let session = &self.0.session;
        let was_sent = self.0.state.lock().may_be_sealed;
        let sealing = async {
            if content.chunks == 0 && !was_sent {
                plans::register(session).await?;
            }
            self.0.state.lock().may_be_sealed = true;
            seal::seal(session, base, chunks, content).await
        };
        match Box::pin(sealing).await {
            Ok(SealOutcome::Published(publication)) => {
                Ok(DraftOutcome::Published(session.receipt(content, chunks, publication)))
            }
            Ok(SealOutcome::Need(need)) => {
                self.0.state.lock().may_be_sealed = was_sent;
                Ok(DraftOutcome::Need(need))
            }
            Ok(SealOutcome::Refused { code, message }) => Err(self.failure(Error::Refused { code, message })),
            Ok(SealOutcome::Abandoned) => {
                self.0.state.lock().may_be_sealed = false;
                Err(self.failure(resend::abandoned_error()))
            }
            // An upload's share of the quota is fixed when it is opened.
            Err(error) if error.is_upload_over() || error.error_code() == ErrorCode::OverReservation => {
                self.abort_or_recover(error, Some(content)).await
            }
            Err(error) if error.is_cluster_unreachable() => self.abort_or_recover(error, Some(content)).await,
            Err(error) => Err(error),
        }
    }

    async fn abort_or_recover(&self, cause: Error, sealed: Option<Content>) -> Result<DraftOutcome, Error> {
        let session = &*self.0.session;
        // With a key, a published version is compared with `sealed`. An earlier call may have sealed other content.
        let options = &UploadOptions { key: Some(session.key), ..UploadOptions::default() };
        let ending = FailedUpload { session, options, source: None, sealed };
        Box::pin(ending.abort_or_recover(cause)).await.map(DraftOutcome::Published)
    }

    fn failure(&self, cause: Error) -> Error {
        Error::UploadFailed { path: self.0.session.path.clone(), upload: Some(self.id()), source: Box::new(cause) }
    }
}
