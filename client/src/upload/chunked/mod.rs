//! An upload whose caller supplies one chunk at a time. The caller thus controls how much memory the upload uses.
//!
//! A resumable upload saves the receipts of its chunks at the supernodes. Another process can then continue it without
//! the earlier bytes. An incomplete last chunk is stored too, and is later read back, extended and stored again.
//! If its cluster fails, a resumable upload moves while its offset is 0, and otherwise stays open until that returns.
//!
//! Invariant: the final chunk is never saved as progress. The offset of a continued upload therefore equals its full
//! size only if the upload is published.

pub(crate) mod progress;
mod saved;
mod target;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::UploadId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::error::{ErrorCode, RpcError};

pub use saved::ChunkedOptions;
pub use target::CurrentId;
pub use writer::{ChunkBuffer, ChunkWriter, StoredChunk};

use super::failed_upload::{self, FailedUpload};
use super::seal::{self, SealOutcome};
use super::send::StoredChunks;
use super::session::{OpenedUpload, UploadOutcome};
use super::{UploadOptions, UploadReceipt, new_key, plans, resend};
use crate::error::Error;
use crate::routing::Router;
use saved::Header;
use target::Target;

/// The supernodes' limit on the saved chunks of one upload.
pub const RESUMABLE_CHUNKS_MAX: u32 = 16_384;
const OUTCOME_WAIT: Duration = Duration::from_secs(5);

/// An upload that receives its content in order. If it is neither finished nor aborted, it expires.
pub struct ChunkedUpload {
    router: Arc<Router>,
    path: RemotePath,
    options: ChunkedOptions,
    target: Arc<Target>,
    offset: u64,
    chunks: StoredChunks,
}

impl ChunkedUpload {
    fn new(header: Header, session: Arc<OpenedUpload>) -> Self {
        Self {
            router: Arc::clone(&session.router),
            path: session.path.clone(),
            options: header.options.clone(),
            target: Arc::new(Target::new(header, session)),
            offset: 0,
            chunks: StoredChunks::default(),
        }
    }

    pub(crate) fn open<'a>(
        router: &'a Arc<Router>,
        path: &'a RemotePath,
        options: ChunkedOptions,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            if options.resumable && options.purpose.is_some() {
                return Err(Error::Invalid("an upload with a purpose cannot be resumable".to_owned()));
            }
            let header = Header { key: new_key(router).await?, path: path.to_string(), options };
            let session = match header.open(router).await {
                Ok((session, _)) => session,
                Err(error) => return Err(header.options.condition.explain_failure(router, path, error).await),
            };
            let upload = Self::new(header, session);
            if let Err(error) = upload.begin().await {
                failed_upload::abort(router, upload.id()).await.ok();
                return Err(error);
            }
            Ok(upload)
        })
    }

    pub(crate) fn resume(router: &Arc<Router>, id: UploadId) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let saved = progress::load(router, id, u32::MAX).await?;
            let header = Header::decode(&saved.header)?;
            let (session, outcome) = header.find(router).await?;
            let has_moved = session.key != header.key;
            if session.upload != id && !has_moved {
                // The caller's credentials differ from those that opened the upload. Idempotency keys are scoped to an
                // access key, so the call above opened a different upload, which must be aborted.
                failed_upload::abort(router, session.upload).await.ok();
                return Err(refusal(
                    Kind::NotFound,
                    ErrorCode::UploadNotFound,
                    "the upload belongs to other credentials",
                ));
            }
            let mut upload = Self::new(header, session);
            let offset = if has_moved { progress::load_offset(router, upload.id()).await? } else { Some(saved.offset) };
            if offset.is_none() && matches!(outcome, UploadOutcome::Open) {
                // The process that moved the upload has not finished that.
                upload.target.save_header().await?;
            }
            let offset = offset.unwrap_or(0);
            if Box::pin(upload.reattach(outcome, offset)).await? {
                upload.offset = upload.size_max();
            } else {
                upload.offset = upload.load_chunks(upload.index_at(offset)).await?;
            }
            // Another process may have advanced the upload meanwhile.
            if upload.offset > 0 {
                upload.pin();
            }
            Ok(upload)
        })
    }

    /// Contacts the cluster of a continued upload, or moves the upload. Returns whether it is published.
    async fn reattach(&self, mut outcome: UploadOutcome, offset: u64) -> Result<bool, Error> {
        if offset > 0 {
            self.pin();
        }
        if matches!(outcome, UploadOutcome::Open) {
            self.target.session().follow_first_advice(offset == 0);
        }
        loop {
            let cause = match is_published(&self.target.session(), outcome).await {
                Err(error) if error.is_cluster_unreachable() => error,
                checked => return checked,
            };
            outcome = match Box::pin(self.target.fail_over(cause)).await {
                Ok(_) => UploadOutcome::Open,
                Err(error) if error.error_code() == ErrorCode::Published => return Ok(true),
                Err(error) => return Err(error),
            };
        }
    }

    pub(crate) fn cancel(router: &Arc<Router>, id: UploadId) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            // Only resumable uploads have stored progress.
            let saved = progress::load(router, id, u32::MAX).await?;
            failed_upload::abort(router, id).await?;
            if saved.offset > 0 {
                return Ok(());
            }
            let Ok(header) = Header::decode(&saved.header) else { return Ok(()) };
            match header.find(router).await {
                Ok((session, UploadOutcome::Open | UploadOutcome::Published(_))) => {
                    failed_upload::abort(router, session.upload).await
                }
                Err(error) if !error.is_upload_over() && !failed_upload::proves_absence(&error) => Err(error),
                _ => Ok(()),
            }
        })
    }

    /// The id of the upload's session. It changes if the cluster fails before a chunk is stored. A resumable upload can
    /// be continued under its earlier ids too, for as long as the supernodes recognise a retry.
    pub fn id(&self) -> UploadId {
        self.target.session().upload
    }

    /// Returns a handle from which the id can be read while the upload is in use.
    pub fn current_id(&self) -> CurrentId {
        CurrentId(Arc::clone(&self.target))
    }

    /// Keeps the id from changing. If its cluster fails, the upload then fails too, or must be resumed later.
    pub fn pin(&self) {
        self.target.pin();
    }

    /// Whether the installation has other clusters, so that the upload may give up its own.
    pub fn has_other_clusters(&self) -> bool {
        self.target.session().may_fail_over()
    }

    /// The path of the new file.
    pub fn path(&self) -> &RemotePath {
        &self.path
    }

    /// The number of bytes that have been added.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The size given when the upload was opened, or else the largest possible size.
    pub fn size_max(&self) -> u64 {
        self.options.size.unwrap_or(self.capacity())
    }

    /// See [`ChunkedOptions::resumable`].
    pub fn is_resumable(&self) -> bool {
        self.options.resumable
    }

    /// See [`ChunkedOptions::label`].
    pub fn label(&self) -> &str {
        &self.options.label
    }

    /// Returns a writer for the next `length` bytes, or for an unknown number of bytes if `length` is `None`.
    pub fn writer(&self, length: Option<u64>) -> ChunkWriter {
        let (first, end) = (self.index_at(self.offset), length.map(|length| self.offset.saturating_add(length)));
        ChunkWriter::new(&self.target, first, end.or(self.options.size), self.chunks.stored.get(&first).cloned())
    }

    /// Adds a chunk. Chunks must be added in the order in which the writer returned them.
    ///
    /// # Errors
    /// `E_UPLOAD_OFFSET` if another process has continued the upload meanwhile.
    pub fn add(&mut self, StoredChunk(chunk): StoredChunk) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let index = chunk.receipt.statement.index;
            let end = u64::from(index) * self.target.session().chunk_bytes + chunk.end.length;
            if index != self.index_at(self.offset) || !(self.offset..=self.size_max()).contains(&end) {
                return Err(Error::Invalid(format!("chunk {index} does not continue the upload")));
            }
            if self.options.resumable && end < self.size_max() {
                let parts = vec![(index, saved::encode_chunk(&chunk))];
                progress::save(&self.router, self.id(), self.offset, end, Bytes::new(), parts).await?;
            }
            self.chunks.stored.insert(index, chunk);
            self.offset = end;
            Ok(())
        })
    }

    /// Publishes the file.
    ///
    /// # Errors
    /// The same as for [`crate::Client::upload`]. Only [`Error::is_cluster_unreachable`] means that a resumable upload
    /// was aborted. After other errors, call [`crate::handles::Uploads::continue_chunked`] to learn its state.
    pub fn finish(mut self) -> BoxFuture<'static, Result<UploadReceipt, Error>> {
        Box::pin(async move {
            match self.publish().await {
                Err(error) => Err(self.options.condition.explain_failure(&self.router, self.path(), error).await),
                published => published,
            }
        })
    }

    async fn publish(&mut self) -> Result<UploadReceipt, Error> {
        let ChunkedOptions { resumable, size, .. } = self.options;
        if resumable {
            self.load_chunks(0).await?;
        }
        let content = self.chunks.content().filter(|content| content.size == size.unwrap_or(self.offset));
        let content = content
            .ok_or_else(|| refusal(Kind::Conflict, ErrorCode::UploadOffset, "the upload is incomplete or has ended"))?;
        let session = &self.target.session();
        let sending = writer::start_sender(session, content.chunks, Some(content.size));
        match resend::seal_until_done(&sending, &mut self.chunks, content, None).await {
            Ok(publication) => {
                if resumable {
                    // Another process may have sealed other content first.
                    failed_upload::check_published(session, content).await?;
                }
                Ok(session.receipt(content, &self.chunks, publication))
            }
            Err(error) if resumable && !error.is_cluster_unreachable() => Err(error),
            Err(_) if resumable && content.size > 0 => Err(self.target.suspension_error()),
            Err(error) => {
                // With a key, a published version is compared with `content`.
                let key = resumable.then_some(session.key);
                let options = &UploadOptions { key, ..self.target.header().upload_options() };
                FailedUpload { session, options, source: None, sealed: Some(content) }.abort_or_recover(error).await
            }
        }
    }

    async fn begin(&self) -> Result<(), Error> {
        if self.size_max() > self.capacity() {
            let message = format!("this kind of upload is limited to {} bytes", self.capacity());
            return Err(refusal(Kind::Invalid, ErrorCode::TooLarge, &message));
        }
        while let Err(error) = plans::register(&self.target.session()).await {
            if !error.is_cluster_unreachable() {
                return Err(error);
            }
            Box::pin(self.target.fail_over(error)).await?;
        }
        if self.options.resumable {
            self.target.save_header().await?;
        }
        Ok(())
    }

    /// Loads the saved chunks starting at index `first`, except those that are in memory. Returns the saved offset.
    async fn load_chunks(&mut self, first: u32) -> Result<u64, Error> {
        let progress = progress::load(&self.router, self.id(), first).await?;
        for (index, part) in progress.parts {
            self.chunks.stored.entry(index).or_insert(saved::decode_chunk(&part)?);
        }
        Ok(progress.offset)
    }

    fn capacity(&self) -> u64 {
        let chunks = if self.options.resumable { RESUMABLE_CHUNKS_MAX } else { proto::CHUNKS_PER_VERSION_MAX };
        u64::from(chunks) * self.target.session().chunk_bytes
    }

    fn index_at(&self, offset: u64) -> u32 {
        (offset / self.target.session().chunk_bytes).min(proto::CHUNKS_PER_VERSION_MAX.into()) as u32
    }
}

/// Returns whether the upload is published. The check also keeps an open upload from expiring.
async fn is_published(session: &Arc<OpenedUpload>, outcome: UploadOutcome) -> Result<bool, Error> {
    let reason = match outcome {
        UploadOutcome::Published(_) => return Ok(true),
        UploadOutcome::Refused { message, .. } => message,
        UploadOutcome::Aborted => "it was cancelled or has expired".to_owned(),
        UploadOutcome::Open => match plans::register(session).await {
            Err(error) if error.error_code() == ErrorCode::UploadEnded => {
                match seal::ask_outcome(session, OUTCOME_WAIT).await? {
                    Some(SealOutcome::Published(_)) => return Ok(true),
                    Some(SealOutcome::Refused { message, .. }) => message,
                    Some(SealOutcome::Abandoned | SealOutcome::Need(_)) => "it has expired".to_owned(),
                    None => {
                        return Err(refusal(Kind::Retry, ErrorCode::OutcomePending, "the upload is being published"));
                    }
                }
            }
            registered => return registered.map(|()| false),
        },
    };
    Err(Error::NotResumable(reason))
}

fn refusal(kind: Kind, code: ErrorCode, message: &str) -> Error {
    Error::Call { call: "upload", source: Box::new(RpcError::new(kind, code, message)) }
}

#[cfg(test)]
mod fuzz;
