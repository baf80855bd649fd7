//! Stores changes as a patch: one commit, whose size is that of the changed bytes.

use std::sync::Arc;

use bytes::Bytes;
use proto::BATCHED_FILE_BYTES_MAX;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::names::v1::PatchRange;

use super::Uploader;
use super::job::{Job, Published};
use super::plan::{Piece, is_blob};
use crate::data::base::Base;
use crate::data::content::Progress;
use crate::error::{Errno, Error, Result};

impl Uploader {
    /// Stores `pieces`, which are the job's changes below `end`. Returns `None` if the supernodes cannot hold them.
    pub(super) async fn send_patch(&self, job: &Job, pieces: &[Piece], end: u64) -> Result<Option<Published>> {
        let content = &job.content;
        let mut patch = self.build_patch(job, pieces, end).await?;
        if is_blob(&(0..patch.appended.len() as u64)) {
            patch.appended_blob = self.upload_blob(job, std::mem::take(&mut patch.appended)).await?;
            if patch.appended_blob.is_none() {
                return Ok(None);
            }
        }
        let has_all_bytes = end == content.size && (content.base.bytes().is_some() || !content.uses_base());
        let mut bytes = None;
        if has_all_bytes && end <= BATCHED_FILE_BYTES_MAX {
            bytes = Some(self.servers.read_view(content.view(0..end), &job.location).await?);
        }
        // A refusal is a definite outcome, so the next attempt may have a new key.
        let attempt = || async {
            match self.servers.send(job.time(), Action::Patch(patch.clone())).await.map_err(Error::in_doubt)? {
                Err(error) if error.error_code() == ErrorCode::NotInline => Ok(None),
                outcome => outcome.map(Some).map_err(|error| self.servers.to_error(&error)),
            }
        };
        let outcome = self.servers.retry(attempt).await?;
        let counts = &mut *self.context.counts.lock();
        let Some(outcome) = outcome else {
            counts.refused_patches += 1;
            return Ok(None);
        };
        counts.patches += 1;
        counts.uploaded_bytes +=
            pieces.iter().filter(|it| !it.is_zeros).map(|it| it.range.end - it.range.start).sum::<u64>();
        let patched = outcome
            .patched
            .ok_or(Error::new(Errno::IO, "the supernode did not describe the new version").in_doubt())?;
        let base = Arc::new(Base::of_patch(outcome.version, &patched));
        let is_merged = patched.is_merged;
        Ok(Some(Published { bytes: bytes.filter(|_| !is_merged), ..Progress { base, rest: None, is_merged }.into() }))
    }

    /// Returns `None` if the upload is refused, for example because the file is no longer at its known path. The other
    /// kinds of request follow the file, and report a lasting refusal.
    async fn upload_blob(&self, job: &Job, bytes: Bytes) -> Result<Option<wire::AppendedBlob>> {
        let _memory = self.reserve_bytes(bytes.len() as u64).await?;
        let upload = || self.servers.client.mounts().upload_blob(&job.location.path, bytes.clone());
        Ok(self.servers.call(upload).await.ok())
    }

    async fn build_patch(&self, job: &Job, pieces: &[Piece], end: u64) -> Result<wire::Patch> {
        let content = &job.content;
        let base = &content.base;
        let mut target =
            wire::Target { if_digest: base.digest.clone(), conflict_path: String::new(), ..job.target.clone() };
        if end < content.size && content.extends_base() {
            target.set_growth(wire::Growth::Interim);
        }
        let mut patch = wire::Patch { target: Some(target), metadata: job.metadata.clone(), ..Default::default() };
        if content.has_only_appends() {
            patch.appended = self.servers.read_view(content.view(base.size..end), &job.location).await?;
            return Ok(patch);
        }
        for Piece { range, is_zeros } in pieces {
            let bytes = if *is_zeros {
                Bytes::new()
            } else {
                self.servers.read_view(content.view(range.clone()), &job.location).await?
            };
            patch.ranges.push(PatchRange { offset: range.start, length: range.end - range.start, content: bytes });
        }
        patch.size = end;
        patch.truncated_to = content.is_cut().then(|| if content.uses_base() { end.min(base.size) } else { 0 });
        // Only the mount can tell whether an interim store may be merged.
        patch.base_version = if job.is_interim { 0 } else { base.version };
        Ok(patch)
    }
}
