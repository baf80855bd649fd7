//! [`Client`], the entry point of the library. Operations on the supernodes are in `names/`, beside their types.

mod append;
mod chunked;
mod draft;

use std::sync::Arc;
use std::time::Duration;

use common::ids::{UploadId, VersionId};
use common::path::RemotePath;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use proto::control::Rpc;

use crate::download::{self, DownloadOptions, DownloadReport, Placement, Reader, Sink};
use crate::error::Error;
use crate::routing::{Call, CallSpec, Router, decode};
use crate::settings::Settings;
use crate::shared_cache::CacheCounts;
use crate::upload::{
    self, Condition, ResumeState, SendScope, Source, UploadDetails, UploadKey, UploadOptions, UploadReceipt,
};

/// How long a process waits at exit for pending reports of bad copies.
const REPORTS_TIME_MAX: Duration = Duration::from_secs(1);

/// A connection to an installation. Cloning is cheap; clones share connections and the login.
///
/// Create and use it inside a tokio runtime.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<Router>);

impl Client {
    /// Connects to a supernode that answers, and learns the addresses of the others from it. If the settings name a
    /// chunkserver, the client asks that chunkserver for the supernodes, and the chunkserver's cluster becomes the
    /// [home cluster](crate::overlay).
    ///
    /// # Errors
    /// `Unreachable` if none answers, `Tls` if the CA certificate is invalid, `Protocol` if the protocol versions are
    /// incompatible.
    pub async fn connect(settings: Settings) -> Result<Self, Error> {
        let router = Arc::new(Router::new(settings)?);
        router.ensure_discovered().await?;
        router.follow_members();
        Ok(Self(router))
    }

    /// The control addresses of all known supernodes, the leader first.
    pub fn supernodes(&self) -> Vec<String> {
        self.0.supernodes().order(true)
    }

    /// Calls `listener` with the result of [`Client::supernodes`] whenever the client learns of a new supernode, which
    /// it checks every 5 s. Store the addresses for the program's next start. `listener` must not block.
    pub fn on_new_supernodes(&self, listener: impl Fn(Vec<String>) + Send + Sync + 'static) {
        self.0.set_members_listener(Arc::new(listener));
    }

    /// Replaces the token of this client and its clones, for example after a new login by another process. The client
    /// forgets any access key.
    pub fn set_token(&self, token: String) {
        self.0.set_token(Some(token));
    }

    /// The id under which servers log and audit this client's requests: 32 hexadecimal digits.
    pub fn trace_id(&self) -> String {
        self.0.trace.id().to_string()
    }

    /// Calls `listener` with a sentence that says why a transfer or a call is waiting, for example for a busy server.
    /// Waits are reported after 3 s, and at most every 10 s. Without a listener, they are logged. `listener` must not
    /// block.
    pub fn on_wait(&self, listener: impl Fn(&str) + Send + Sync + 'static) {
        self.0.waits.set_listener(Arc::new(listener));
    }

    /// The number of files that can be transferred in parallel, at least 1. It is derived from the number of file
    /// descriptors that were free when the client connected.
    pub fn files_at_once(&self) -> usize {
        self.0.descriptors.files_at_once()
    }

    /// Returns the clusters from which a file would be read, and their distance from the home cluster.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`, `Unreachable` if the home cluster does not answer.
    pub async fn locate(&self, path: &RemotePath, version: Option<VersionId>) -> Result<download::Location, Error> {
        download::locate(&self.0, path, version).await
    }

    /// Returns each chunk of a file with the locations of its copies and fragments.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`, `Unreachable` if no member of the file's cluster answers.
    pub async fn placement(&self, path: &RemotePath, version: Option<VersionId>) -> Result<Placement, Error> {
        download::placement(&self.0, path, version).await
    }

    /// Creates the idempotency key for a new upload. A caller that stores the key can retry the upload even if this
    /// process exits.
    ///
    /// # Errors
    /// `Unreachable` if no supernode returns the cluster time of the names group.
    pub async fn upload_key(&self) -> Result<UploadKey, Error> {
        upload::new_key(&self.0).await
    }

    /// Stores `source` at `to` as one new version, and creates missing directories. The version becomes visible
    /// atomically, and the receipt states its durability.
    ///
    /// # Errors
    /// `UploadFailed` means that the version will never appear, and the error's source says why. After
    /// `OutcomeUnknown`, retry with the same key or resume the upload. `UploadInterrupted` occurs only with
    /// [`crate::upload::OnInterrupt::Keep`].
    pub async fn upload(
        &self,
        source: Source,
        to: &RemotePath,
        options: UploadOptions,
    ) -> Result<UploadReceipt, Error> {
        Ok(self.upload_with_details(source, to, options).await?.receipt)
    }

    /// Like [`Client::upload`], but also returns which clusters store the version.
    ///
    /// # Errors
    /// The same as for [`Client::upload`].
    pub async fn upload_with_details(
        &self,
        source: Source,
        to: &RemotePath,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        self.run_upload(source, to, options, SendScope::WholeFile, None).await
    }

    /// Like [`Client::upload_with_details`], but sends only the chunks that differ from the current version of `to`.
    /// Sends everything if `source` is a stream, or if there is no version that the caller can read.
    ///
    /// The file keeps its content type, its S3 headers and its tags, if the caller can read it. If it had an MD5, the
    /// new one is computed, which reads `source` once more.
    ///
    /// The chunk size depends on the current version of `to`, so a retry that reuses only the idempotency key may be
    /// refused. Use [`Client::resume_upload_changes`] instead.
    ///
    /// # Errors
    /// The same as for [`Client::upload`].
    pub async fn upload_changes(
        &self,
        source: Source,
        to: &RemotePath,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        self.run_upload(source, to, options, SendScope::Changes, None).await
    }

    /// Resumes an upload that was interrupted or whose outcome is unknown. If the upload has ended, returns its
    /// outcome. Otherwise hashes `source` again and sends the missing chunks. Progress, checkpoint and shutdown come
    /// from `options`. The idempotency key, the condition and the metadata come from `state`.
    ///
    /// # Errors
    /// The errors of [`Client::upload`], and `NotResumable`, possibly wrapped in `UploadFailed`. `NotResumable` is
    /// returned if the upload was aborted, was refused or is too old. It is also returned if `source` is another file,
    /// has changed, or differs from the published bytes. After [`Client::forget_upload`], the file can be uploaded from
    /// the beginning.
    pub async fn resume_upload(
        &self,
        state: &ResumeState,
        source: Source,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        let (path, resumed, options) = state.restore(options)?;
        self.run_upload(source, &path, options, SendScope::WholeFile, Some(resumed)).await
    }

    /// Like [`Client::resume_upload`], but skips unchanged chunks as [`Client::upload_changes`] does.
    ///
    /// # Errors
    /// The same as for [`Client::resume_upload`].
    pub async fn resume_upload_changes(
        &self,
        state: &ResumeState,
        source: Source,
        options: UploadOptions,
    ) -> Result<UploadDetails, Error> {
        let (path, resumed, options) = state.restore(options)?;
        self.run_upload(source, &path, options, SendScope::Changes, Some(resumed)).await
    }

    /// Abandons an upload that will not be resumed, and guarantees that it is not published later. A version that is
    /// already published remains. Call this before uploading the same path again: otherwise the old content could
    /// replace the new.
    ///
    /// # Errors
    /// Fails if no server answers. In that case the upload may still be published.
    pub async fn forget_upload(&self, state: &ResumeState) -> Result<(), Error> {
        upload::abort_saved_upload(&self.0, state).await
    }

    /// Aborts an open upload. The supernodes commit the abort, so the upload will never be published.
    ///
    /// # Errors
    /// `Refused` with code `E_PUBLISHED` if it is already published.
    pub async fn abort_upload(&self, upload: UploadId) -> Result<(), Error> {
        upload::abort(&self.0, upload).await
    }

    /// Replaces the file at `path` atomically: readers see the old version or the new one, never a mixture. If
    /// `if_match` is given, the file is replaced only if that version is current. Sends only
    /// [the changes](Client::upload_changes).
    ///
    /// # Errors
    /// The errors of [`Client::upload`]. `Refused` inside `UploadFailed` if there is no file, or if another version is
    /// current.
    pub async fn update(
        &self,
        source: Source,
        path: &RemotePath,
        if_match: Option<VersionId>,
        options: UploadOptions,
    ) -> Result<UploadReceipt, Error> {
        let condition = if_match.map_or(Condition::Present, Condition::Version);
        Ok(self.upload_changes(source, path, UploadOptions { condition, ..options }).await?.receipt)
    }

    /// Reads a file. Verifies every block and, if the whole file is read, the digest of each chunk and of the file.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`, `ChunkNotReadable` if every copy of a chunk is corrupt or unreachable, `Local` if the
    /// sink fails, `Invalid` for a range that begins after the end of the file.
    pub async fn download(
        &self,
        path: &RemotePath,
        sink: Sink,
        options: DownloadOptions,
    ) -> Result<DownloadReport, Error> {
        self.run_download(path, sink, options).await
    }

    /// Opens the current version of a file for random access, or else `version`, which may be anywhere in the bucket or
    /// its trash.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`.
    pub fn open_reader<'a>(
        &'a self,
        path: &'a RemotePath,
        version: Option<VersionId>,
    ) -> BoxFuture<'a, Result<Reader, Error>> {
        Box::pin(Reader::open(&self.0, path, version))
    }

    /// The future is boxed, so that its code is generated in this crate and not again in each caller.
    pub(crate) fn run_upload<'a>(
        &'a self,
        source: Source,
        to: &'a RemotePath,
        options: UploadOptions,
        scope: SendScope,
        resumed: Option<upload::ResumedUpload>,
    ) -> BoxFuture<'a, Result<UploadDetails, Error>> {
        let condition = options.condition;
        let running = Box::pin(upload::run(&self.0, source, to, options, scope, resumed));
        Box::pin(running.or_else(move |error| condition.explain_failure(&self.0, to, error).map(Err)))
    }

    /// Boxed for the same reason as [`Client::run_upload`].
    fn run_download<'a>(
        &'a self,
        path: &'a RemotePath,
        sink: Sink,
        options: DownloadOptions,
    ) -> BoxFuture<'a, Result<DownloadReport, Error>> {
        Box::pin(download::run(&self.0, path, None, sink, options))
    }

    /// Waits up to 1 s for background work: reports of unreadable copies (so that clusters can repair them), writes to
    /// the shared cache, and the report of cache hits to the supernodes. Call this after the last download of a
    /// process.
    pub async fn finish_reports(&self) {
        self.0.report_cache_use(Duration::ZERO);
        self.0.finish_reports(REPORTS_TIME_MAX).await;
    }

    /// The outcomes of lookups in the shared cache; `None` if no cache is configured.
    pub fn cache_counts(&self) -> Option<CacheCounts> {
        self.0.shared_cache.as_ref().map(|cache| cache.counts())
    }

    /// A message that tells the user why the shared cache was last unusable, for example an invalid URL or a wrong
    /// password. The message never contains the password. `None` if no problem occurred or no download needed the
    /// cache.
    pub fn cache_problem(&self) -> Option<String> {
        self.0.shared_cache.as_ref()?.problem()
    }

    /// Sends a read-only request to any supernode.
    pub(crate) fn read<Q: Rpc>(&self, call: &'static str, message: Q) -> impl Future<Output = Result<Q::Reply, Error>> {
        self.0.ask(CallSpec::any(call, self.0.supernodes()), message)
    }

    /// Sends a change to the leader of the supernodes, with a new idempotency key.
    pub(crate) fn change<Q: Rpc>(
        &self,
        call: &'static str,
        message: Q,
    ) -> impl Future<Output = Result<Q::Reply, Error>> {
        self.change_with(CallSpec::leader(call, self.0.supernodes()), message)
    }

    /// Like [`Client::change`], with the limits in `spec`.
    pub(crate) fn change_with<'a, Q: Rpc>(
        &'a self,
        spec: CallSpec<'a>,
        message: Q,
    ) -> impl Future<Output = Result<Q::Reply, Error>> + 'a {
        decode::<Q>(self.0.call_with_new_key(Call::new(spec, message)))
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("supernodes", &self.supernodes()).finish_non_exhaustive()
    }
}
