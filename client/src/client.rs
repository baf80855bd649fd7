//! [`Client`], the entry point of the library. Its other methods are beside their types.

mod append;
mod chunked;
mod connection;
mod draft;
pub mod handles;
mod uploads;

use std::sync::Arc;
use std::time::Duration;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use proto::control::Rpc;

use crate::download::{self, DownloadOptions, DownloadReport, Reader, Sink};
use crate::error::Error;
use crate::routing::{Call, CallSpec, Router, decode};
use crate::settings::Settings;
use crate::upload::{self, Condition, SendScope, Source, UploadDetails, UploadKey, UploadOptions, UploadReceipt};

/// How long a process waits at exit for pending reports of bad copies.
const REPORTS_TIME_MAX: Duration = Duration::from_secs(1);

/// A connection to an installation. Cloning is cheap; clones share connections and the login.
///
/// Create and use it inside a tokio runtime. Its own methods are the stable ones, which the manual shows. All other
/// operations are grouped in [`handles`], as in `client.trash().restore(..)`.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<Router>);

impl Client {
    /// Connects to a supernode that answers, and learns the addresses of the others from it. If the settings name a
    /// chunkserver, the client asks that chunkserver for the supernodes, and the chunkserver's cluster becomes the
    /// [home cluster](crate::overlay).
    ///
    /// ```no_run
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// # use dbfs_client::{Client, Settings};
    /// let settings = Settings::new(vec!["s1.example.org:7001".to_owned()], std::fs::read_to_string("ca.pem")?);
    /// let client: Client = Client::connect(settings).await?;
    /// let for_another_task: Client = client.clone();
    /// # Ok(()) }
    /// ```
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

    /// Creates the idempotency key for a new upload. A caller that stores the key can retry the upload even if this
    /// process exits.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use {common::error::Kind, dbfs_client::Error, dbfs_client::upload::{Source, UploadKey, UploadOptions}};
    /// let key: UploadKey = client.upload_key().await?;
    /// loop {
    ///     let options = UploadOptions { key: Some(key), ..UploadOptions::default() };
    ///     match client.upload(Source::file("report.pdf"), &path, options).await {
    ///         Err(Error::OutcomeUnknown { .. }) => continue,
    ///         Err(error @ Error::UploadFailed { .. }) => eprintln!("not stored: {}", error.code()),
    ///         Err(error) if error.kind() == Kind::Retry => continue,
    ///         result => println!("stored version {}", result?.version),
    ///     }
    ///     break;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Unreachable` if no supernode returns the cluster time of the names group.
    pub async fn upload_key(&self) -> Result<UploadKey, Error> {
        upload::new_key(&self.0).await
    }

    /// Stores `source` at `to` as one new version, and creates missing directories. The version becomes visible
    /// atomically, and the receipt states its durability.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::upload::{Condition, Source, UploadOptions, UploadReceipt};
    /// let options = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
    /// let receipt: UploadReceipt = client.upload(Source::stream(tokio::io::stdin()), &path, options).await?;
    /// # Ok(()) }
    /// ```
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
        Ok(self.run_upload(source, to, options, SendScope::WholeFile, None).await?.receipt)
    }

    /// Like [`handles::Uploads::send`], but sends only the chunks that differ from the current version of `to`.
    /// Sends everything if `source` is a stream, or if there is no version that the caller can read.
    ///
    /// The file keeps its content type, its S3 headers and its tags, if the caller can read it. If it had an MD5, the
    /// new one is computed, which reads `source` once more.
    ///
    /// The chunk size depends on the current version of `to`, so a retry that reuses only the idempotency key may be
    /// refused. Use [`handles::Uploads::resume_changes`] instead.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::upload::{Source, UploadDetails, UploadOptions};
    /// let sent: UploadDetails = client.upload_changes(Source::file("vm.img"), &path, UploadOptions::default()).await?;
    /// # Ok(()) }
    /// ```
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

    /// Replaces the file at `path` atomically: readers see the old version or the new one, never a mixture. If
    /// `if_match` is given, the file is replaced only if that version is current. Sends only
    /// [the changes](Client::upload_changes).
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::upload::{Source, UploadOptions, UploadReceipt};
    /// let seen = client.stat(&path).await?.version();
    /// let receipt: UploadReceipt = client.update(Source::bytes("new"), &path, seen, UploadOptions::default()).await?;
    /// # Ok(()) }
    /// ```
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
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::download::{DownloadOptions, Sink};
    /// client.download(&path, Sink::writer(tokio::io::stdout()), DownloadOptions::default()).await?;
    /// # Ok(()) }
    /// ```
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
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// let reader: dbfs_client::download::Reader = client.open_reader(&path, None).await?;
    /// let second_page = reader.read_at(4096, 4096).await?;
    /// # Ok(()) }
    /// ```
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
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::download::{DownloadOptions, Sink};
    /// let result = client.download(&path, Sink::file("copy.pdf"), DownloadOptions::default()).await;
    /// client.finish_reports().await;
    /// result?;
    /// # Ok(()) }
    /// ```
    pub async fn finish_reports(&self) {
        self.0.report_cache_use(Duration::ZERO);
        self.0.finish_reports(REPORTS_TIME_MAX).await;
    }

    /// Sends a read-only request to any supernode.
    pub(crate) fn read<Q: Rpc>(&self, call: &'static str, message: Q) -> impl Future<Output = Result<Q::Reply, Error>> {
        self.0.ask(CallSpec::any(call, self.0.supernodes()), message)
    }

    /// Sends a request that needs no idempotency key to the supernodes' leader.
    pub(crate) fn ask_leader<Q: Rpc>(
        &self,
        call: &'static str,
        message: Q,
    ) -> impl Future<Output = Result<Q::Reply, Error>> {
        self.0.ask(CallSpec::leader(call, self.0.supernodes()), message)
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
        f.debug_struct("Client").field("supernodes", &self.connection().supernodes()).finish_non_exhaustive()
    }
}
