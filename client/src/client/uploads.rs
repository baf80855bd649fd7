//! Sends, resumes and aborts uploads.

use common::ids::UploadId;
use common::path::RemotePath;

use super::handles::Uploads;
use crate::error::Error;
use crate::upload::{self, ResumeState, SendScope, Source, UploadDetails, UploadOptions};

impl Uploads<'_> {
    /// Like [`crate::Client::upload`], but also returns which clusters store the version.
    ///
    /// # Errors
    /// The same as for [`crate::Client::upload`].
    pub async fn send(self, source: Source, to: &RemotePath, options: UploadOptions) -> Result<UploadDetails, Error> {
        self.0.run_upload(source, to, options, SendScope::WholeFile, None).await
    }

    /// Resumes an upload that was interrupted or whose outcome is unknown. If the upload has ended, returns its
    /// outcome. Otherwise hashes `source` again and sends the missing chunks. Progress, checkpoint and shutdown come
    /// from `options`. The idempotency key, the condition and the metadata come from `state`.
    ///
    /// # Errors
    /// The errors of [`crate::Client::upload`], and `NotResumable`, possibly wrapped in `UploadFailed`. `NotResumable`
    /// is returned if the upload was aborted, was refused or is too old. It is also returned if `source` is another
    /// file, has changed, or differs from the published bytes. After [`Uploads::forget`], the file can be uploaded from
    /// the beginning.
    pub async fn resume(
        self,
        state: &ResumeState,
        source: Source,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        let (path, resumed, options) = state.restore(options)?;
        self.0.run_upload(source, &path, options, SendScope::WholeFile, Some(resumed)).await
    }

    /// Like [`Uploads::resume`], but skips unchanged chunks as [`crate::Client::upload_changes`] does.
    ///
    /// # Errors
    /// The same as for [`Uploads::resume`].
    pub async fn resume_changes(
        self,
        state: &ResumeState,
        source: Source,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        let (path, resumed, options) = state.restore(options)?;
        self.0.run_upload(source, &path, options, SendScope::Changes, Some(resumed)).await
    }

    /// Abandons an upload that will not be resumed, and guarantees that it is not published later. A version that is
    /// already published remains. Call this before uploading the same path again: otherwise the old content could
    /// replace the new.
    ///
    /// # Errors
    /// Fails if no server answers. In that case the upload may still be published.
    pub async fn forget(self, state: &ResumeState) -> Result<(), Error> {
        upload::abort_saved_upload(&self.0.0, state).await
    }

    /// Aborts an open upload. The supernodes commit the abort, so the upload will never be published.
    ///
    /// # Errors
    /// `Refused` with code `E_PUBLISHED` if it is already published.
    pub async fn abort(self, upload: UploadId) -> Result<(), Error> {
        upload::abort(&self.0.0, upload).await
    }
}
