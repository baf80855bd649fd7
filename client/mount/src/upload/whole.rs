//! Stores a whole new version. A small one is inline at the supernodes if they take it, and otherwise an upload.
//!
//! Invariant (P4): an attempt is repeated only when the earlier one can no longer be published. A late publication
//! could otherwise replace a newer version.

use bytes::Bytes;
use client::upload::{Source, UploadOptions};
use futures::future::BoxFuture;
use proto::BATCHED_FILE_BYTES_MAX;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::objects::Purpose;

use super::Uploader;
use super::job::{Job, Published};
use crate::error::{Errno, Error, PASSING, Result};
use crate::servers::Outcome;

/// A small file with its bytes.
pub(crate) struct SmallFile {
    bytes: Bytes,
    digest: Bytes,
}

/// The published version of a small file.
struct SmallVersion {
    version: u64,
    /// False if the version is a conflict copy, or may be one.
    is_at_target: bool,
}

impl SmallFile {
    pub(crate) fn to_change(&self, job: &Job) -> wire::Change {
        let target = Some(job.target.clone());
        let metadata = job.metadata.clone();
        let put = wire::Put { target, metadata, content: self.bytes.clone(), digest: self.digest.clone() };
        wire::Change { time_nanos: job.time(), action: Some(Action::Put(put)), lock_epoch: 0 }
    }
}

impl Uploader {
    /// Publishes the content of `job` as a whole new version.
    pub(crate) fn upload<'a>(&'a self, job: &'a Job) -> BoxFuture<'a, Result<Published>> {
        Box::pin(async move {
            if job.content.size > BATCHED_FILE_BYTES_MAX {
                let (receipt, draft) = self.upload_chunks(job).await?;
                let conflict = if draft.is_at_target() { None } else { self.find_conflict_copy(job).await };
                return Ok(job.to_published(receipt.version.get(), receipt.digest.bytes().to_vec().into(), conflict));
            }
            let file = self.watch_base(job, Box::pin(self.read_small_file(job))).await?;
            let outcome = if self.fits_inline(job) {
                self.servers.send_batch(vec![file.to_change(job)]).await.map_err(Error::in_doubt)?.pop()
            } else {
                None
            };
            self.finish_small_file(job, file, outcome).await
        })
    }

    pub(crate) fn fits_inline(&self, job: &Job) -> bool {
        job.content.size <= self.servers.client.mounts().inline_bytes_max()
    }

    pub(crate) async fn read_small_file(&self, job: &Job) -> Result<SmallFile> {
        let bytes = self.servers.read_view(job.content.view(0..job.content.size), &job.location).await?;
        Ok(SmallFile { digest: blake3::hash(&bytes).as_bytes().to_vec().into(), bytes })
    }

    /// Completes the publication of a small file. `inline` is the outcome of its `Put`, if one was sent.
    pub(crate) async fn finish_small_file(
        &self,
        job: &Job,
        file: SmallFile,
        inline: Option<Outcome>,
    ) -> Result<Published> {
        let SmallVersion { version, is_at_target } = match inline {
            Some(Ok(outcome)) => SmallVersion { version: outcome.version, is_at_target: !outcome.is_conflict },
            Some(Err(error)) if error.error_code() != ErrorCode::NotInline && !error.kind().is_passing() => {
                return Err(self.servers.to_error(&error));
            }
            _ => self.servers.retry(|| Box::pin(self.upload_bytes(job, file.bytes.clone()))).await?,
        };
        self.context.counts.lock().uploaded_bytes += job.content.size;
        let conflict = if is_at_target { None } else { self.find_conflict_copy(job).await };
        Ok(Published { bytes: Some(file.bytes), ..job.to_published(version, file.digest, conflict) })
    }

    async fn upload_bytes(&self, job: &Job, bytes: Bytes) -> Result<SmallVersion> {
        let options = UploadOptions {
            metadata: job.metadata_map(),
            purpose: Some(self.purpose(Some(job.target.clone()))),
            ..UploadOptions::default()
        };
        let upload = match self.servers.client.uploads().send(Source::bytes(bytes), &job.location.path, options).await {
            Ok(details) => {
                return Ok(SmallVersion { version: details.receipt.version.get(), is_at_target: details.is_at_target });
            }
            Err(client::Error::OutcomeUnknown { upload: Some(upload), .. }) => upload,
            Err(error) => return Err(self.servers.to_error(&error)),
        };
        let abort = || async {
            match self.servers.client.uploads().abort(upload).await {
                Err(error) if error.error_code() == ErrorCode::Published => Ok(true),
                Err(error) if error.error_code() == ErrorCode::NotEnoughClusters => Err(self.servers.to_error(&error)),
                Err(error) if error.kind().is_passing() && !error.is_upload_over() => {
                    Err(Error::from(&error).with_errno(PASSING))
                }
                Err(error) if error.is_denied() => Err(Error::from(&error).with_errno(Errno::ACCESS).in_doubt()),
                _ => Ok(false),
            }
        };
        if self.servers.retry(abort).await? {
            Ok(SmallVersion { version: upload.version().get(), is_at_target: false })
        } else {
            Err(Error::new(PASSING, "the upload was aborted, because its outcome was unknown"))
        }
    }

    /// The purpose with which an upload is opened. `SetTarget` can replace the target and the metadata later.
    pub(crate) fn purpose(&self, target: Option<wire::Target>) -> Box<Purpose> {
        Box::new(Purpose::Mount(self.servers.describe_write(target)))
    }

    /// The inode number of the conflict copy, if the published version became one.
    async fn find_conflict_copy(&self, job: &Job) -> Option<u64> {
        if job.target.conflict_path.is_empty() {
            return None;
        }
        match self.servers.ask(&job.conflict_place()).await {
            Ok(reply) => Some(reply.node?.inode?.number),
            // The directory is gone, so the copy is at its whole path. Later writes make further copies.
            Err(Error { errno: Errno::STALE, .. }) => job.target.inode.map(|inode| inode.number),
            Err(_) => None,
        }
    }
}
