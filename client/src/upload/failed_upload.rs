//! Handles failed uploads, uploads with an unknown outcome, and uploads that an earlier process finished.
//!
//! Invariant (P1, P4): success is reported only if the published version has the same content as this source. If an
//! earlier process published a version under the same idempotency key, the client compares the content first, because
//! that process may have had a different source.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::UploadId;
use common::path::RemotePath;
use common::units::ByteCount;
use futures::future::BoxFuture;
use proto::error::ErrorCode;

use super::checkpoint::ResumeState;
use super::receipt::UploadReceipt;
use super::seal::{self, Publication, SealOutcome};
use super::send::StoredChunks;
use super::session::{self, OpenOutcome, OpenedUpload, UploadHints, UploadOutcome};
use super::source::content::Content;
use super::source::input::Input;
use super::source::repeatable::SeekableSource;
use super::{OnInterrupt, UploadKey, UploadOptions};
use crate::error::Error;
use crate::model::Entry;
use crate::routing::Router;

/// The timeout for asking a cluster for the details of an already published version.
const DETAILS_WAIT: Duration = Duration::from_secs(5);

/// The error for a failure that occurred before the client opened the upload.
pub(super) fn not_started_error(path: &RemotePath, error: Error) -> Error {
    Error::UploadFailed { path: path.clone(), upload: None, source: Box::new(error) }
}

/// The error for a failed attempt to open an upload. If the key is new, nothing can have been published. If the caller
/// supplied the key, an earlier call may have published the upload, unless the server's answer rules that out.
pub(super) fn open_error(error: Error, key: UploadKey, path: &RemotePath, options: &UploadOptions) -> Error {
    if options.key.is_none() || (proves_absence(&error) && !is_login_error(&error)) {
        return not_started_error(path, error);
    }
    Error::OutcomeUnknown { path: path.clone(), upload: None, key: key.key, source: Box::new(error) }
}

/// Whether the error proves that the upload does not exist. After any other error, the upload may exist.
pub(super) fn proves_absence(error: &Error) -> bool {
    error.is_denied()
        || matches!(error.kind(), Kind::NotFound | Kind::Full | Kind::Conflict)
        || error.error_code() == ErrorCode::NotEnoughClusters
}

/// Whether the servers refused the login. Servers check the login before they look up the key, so this error says
/// nothing about the upload.
pub(super) fn is_login_error(error: &Error) -> bool {
    error.is_token_rejected() || error.error_code() == ErrorCode::Login
}

/// Whether the caller's access key or grant is no longer valid.
fn is_access_lost(error: &Error) -> bool {
    matches!(error.error_code(), ErrorCode::Login | ErrorCode::Denied | ErrorCode::NotFound)
}

/// The context for ending an upload that failed or was interrupted.
pub(super) struct FailedUpload<'a> {
    pub(super) session: &'a OpenedUpload,
    pub(super) options: &'a UploadOptions,
    /// The source, if it can be read again.
    pub(super) source: Option<Arc<SeekableSource>>,
    /// The content that was to be sealed, if the upload got that far.
    pub(super) sealed: Option<Content>,
}

impl FailedUpload<'_> {
    /// Aborts the upload at the supernodes, or learns that it was published. `cause` is why the upload failed.
    pub(super) async fn abort_or_recover(self, cause: Error) -> Result<UploadReceipt, Error> {
        let session = self.session;
        let (path, upload) = (session.path.clone(), Some(session.upload));
        let wait = session.router.settings.limits.outcome_wait_max;
        let mut outcome = session::abort(&session.router, session.upload, wait).await;
        if session.is_repeatable() && matches!(&outcome, Err(error) if error.kind() == Kind::NotFound) {
            outcome = abort_by_key(&session.router, session.key, &path, self.options, wait).await;
        }
        let unknown =
            |cause| Error::OutcomeUnknown { path: path.clone(), upload, key: session.key.key, source: Box::new(cause) };
        let source = match outcome {
            Ok(UploadOutcome::Published(entry)) => match self.verify_published_content(&entry).await {
                Ok(()) => return Ok(session.receipt_of_entry(entry, false).await),
                Err(error) => error,
            },
            Ok(UploadOutcome::Refused { code, message }) => Error::Refused { code, message },
            Ok(UploadOutcome::Aborted) => cause,
            Ok(UploadOutcome::Open) => return Err(unknown(cause)),
            Err(error) if is_access_lost(&error) && self.cannot_be_published(&cause) => cause,
            Err(error) => {
                tracing::warn!(
                    upload = %session.upload,
                    %error,
                    "cannot abort the upload; its outcome is unknown"
                );
                return Err(unknown(cause));
            }
        };
        Err(Error::UploadFailed { path, upload, source: Box::new(source) })
    }

    /// Whether publication is impossible even without an abort: it was refused, or no call has sealed the upload.
    fn cannot_be_published(&self, cause: &Error) -> bool {
        let is_refused = matches!(cause, Error::Refused { code, .. } if *code != ErrorCode::SessionLost);
        is_refused || (self.sealed.is_none() && self.options.key.is_none())
    }

    /// Fails if the published version differs from the bytes of this upload.
    async fn verify_published_content(&self, entry: &Entry) -> Result<(), Error> {
        if self.options.key.is_none() {
            // No other process knows the key, so only this call can have sealed the version.
            return Ok(());
        }
        let content = match (self.sealed, &self.source) {
            (Some(content), _) => content,
            (None, Some(source)) => {
                let input = Input::Repeatable(Arc::clone(source));
                Content::from_input(self.session, input).await?
            }
            // The stream was partly consumed, so the digest of its whole content cannot be computed.
            (None, None) => return Err(content_mismatch_error()),
        };
        if content.matches_entry(entry) { Ok(()) } else { Err(content_mismatch_error()) }
    }
}

pub(super) fn content_mismatch_error() -> Error {
    Error::NotResumable("an earlier run published it with content that differs from the current source".to_owned())
}

/// Fails if the published content differs from `content`.
pub(super) async fn check_published(session: &OpenedUpload, content: Content) -> Result<(), Error> {
    match session.fetch_outcome().await? {
        UploadOutcome::Published(entry) if content.matches_entry(&entry) => Ok(()),
        _ => Err(content_mismatch_error()),
    }
}

/// Aborts the upload identified by `key`, or returns how it ended. Used if the session was lost or only the key is
/// known.
pub(super) async fn abort_by_key(
    router: &Arc<Router>,
    key: UploadKey,
    path: &RemotePath,
    options: &UploadOptions,
    wait: Duration,
) -> Result<UploadOutcome, Error> {
    match session::open(router, key, path, UploadHints::default(), options).await {
        Ok(OpenOutcome::InCluster(session, UploadOutcome::Open)) => session::abort(router, session.upload, wait).await,
        Ok(OpenOutcome::InCluster(_, ended)) => Ok(ended),
        Ok(OpenOutcome::Inline(entry)) => Ok(UploadOutcome::Published(entry)),
        // The servers refused the login without looking up the key. An earlier call may have used that key, so the
        // outcome remains unknown.
        Err(error) if options.key.is_some() && is_login_error(&error) => Err(error),
        // No upload has this key, and none can be opened with it.
        Err(error) if proves_absence(&error) => Ok(UploadOutcome::Aborted),
        Err(error) => Err(error),
    }
}

/// Returns the result of an upload whose key belongs to a session that has already ended.
pub(super) async fn resolve_ended_session(
    session: &OpenedUpload,
    outcome: UploadOutcome,
    input: Input,
    options: &UploadOptions,
    is_resumed: bool,
) -> Result<UploadReceipt, Error> {
    let source = match outcome {
        UploadOutcome::Published(entry) => {
            let reading = Content::from_input(session, input);
            let content = options.shutdown.guard(reading).await;
            match content.unwrap_or(Err(Error::Interrupted)) {
                Ok(content) if content.matches_entry(&entry) => {
                    return Ok(session.receipt_of_entry(entry, true).await);
                }
                Ok(_) => content_mismatch_error(),
                // The version is published. A later run can repeat the comparison with the source.
                Err(Error::Interrupted) if options.on_interrupt == OnInterrupt::Keep => {
                    return Err(Error::UploadInterrupted { path: session.path.clone(), upload: session.upload });
                }
                Err(error) => error,
            }
        }
        // Only the earlier run was refused. `NotResumable` lets the caller start a new upload, which the servers check
        // again.
        UploadOutcome::Refused { code, message } if is_resumed => {
            Error::NotResumable(format!("an earlier run was refused: {message} [{code}]"))
        }
        UploadOutcome::Refused { code, message } => Error::Refused { code, message },
        UploadOutcome::Aborted | UploadOutcome::Open => {
            Error::NotResumable("the upload with this key was aborted".to_owned())
        }
    };
    Err(Error::UploadFailed { path: session.path.clone(), upload: Some(session.upload), source: Box::new(source) })
}

/// Aborts the upload that `state` describes, so that it cannot be published later.
pub(crate) fn abort_saved_upload<'a>(
    router: &'a Arc<Router>,
    state: &'a ResumeState,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let (path, _, options) = match state.restore(UploadOptions::default()) {
            Ok(restored) => restored,
            // Another build wrote the state, or it is damaged: the upload cannot be resumed.
            Err(_) => return Ok(()),
        };
        let wait = router.settings.limits.outcome_wait_max;
        match abort_by_key(router, state.key, &path, &options, wait).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_upload_over() => Ok(()),
            Err(error) => Err(error),
        }
    })
}

/// Commits an abort at the supernodes, so that `upload` will never be published.
pub(crate) async fn abort(router: &Router, upload: UploadId) -> Result<(), Error> {
    let wait = router.settings.limits.outcome_wait_max;
    match session::abort(router, upload, wait).await? {
        UploadOutcome::Aborted => Ok(()),
        UploadOutcome::Refused { code, message } => Err(Error::Refused { code, message }),
        UploadOutcome::Published(entry) => Err(Error::Refused {
            code: ErrorCode::Published.into(),
            message: format!("upload {upload} was published as {}", entry.path),
        }),
        UploadOutcome::Open => Err(Error::protocol("an abort reply in which the upload is still open")),
    }
}

impl OpenedUpload {
    pub(super) fn receipt(&self, content: Content, chunks: &StoredChunks, publication: Publication) -> UploadReceipt {
        UploadReceipt {
            path: self.path.clone(),
            version: self.upload.version(),
            upload: self.upload,
            size: ByteCount::new(content.size),
            digest: content.digest,
            durability: Some(publication.durability),
            places: publication.places,
            cluster: Some(self.cluster_name.clone()),
            chunks: content.chunks,
            chunks_sent: u32::try_from(chunks.sent_lengths().count()).unwrap_or(u32::MAX),
            sent: ByteCount::new(chunks.sent_lengths().sum()),
            already_published: false,
        }
    }

    /// Builds the receipt of an upload that the supernodes report as published. Includes details from the cluster if
    /// the cluster answers.
    async fn receipt_of_entry(&self, entry: Entry, already_published: bool) -> UploadReceipt {
        let clock = &self.router.settings.seams.clock;
        let asking = Box::pin(seal::ask_outcome(self, Duration::ZERO));
        let publication = match clock.timeout(DETAILS_WAIT, asking).await {
            Some(Ok(Some(SealOutcome::Published(publication)))) => Some(publication),
            _ => None,
        };
        UploadReceipt {
            version: self.upload.version(),
            upload: self.upload,
            size: entry.size(),
            digest: entry.digest().unwrap_or_else(common::digest::empty),
            durability: publication.as_ref().map(|publication| publication.durability),
            places: publication.map(|publication| publication.places).unwrap_or_default(),
            cluster: Some(self.cluster_name.clone()),
            chunks: u32::try_from(entry.size().get().div_ceil(self.chunk_bytes)).unwrap_or(u32::MAX),
            chunks_sent: 0,
            sent: ByteCount::new(0),
            already_published,
            path: entry.path,
        }
    }
}
