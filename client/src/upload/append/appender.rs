//! Commits the batches of one append: creates the file, patches it, or uploads chunks, and retries lost races.
//!
//! Invariant (P4): `in_doubt` is set from the moment that a commit may be sent until its outcome is certain. Nothing is
//! sent again while it is set.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::ByteCount;
use futures::FutureExt;
use proto::error::{ErrorCode, RpcError};
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{Change, ChangeFilesRequest, Growth, Pair, Patch, Target};
use proto::mounts::{APPEND_BYTES_MAX, nanos};

use super::batches::{BATCH_BYTES_MAX, Batch};
use super::by_blob::upload_blob;
use super::by_upload::{AppendUpload, PUBLISH_TRIES_MAX, Publication};
use super::destination::{Destination, refusal};
use super::report::{AppendError, Appended};
use crate::busy_backoff::BusyBackoff;
use crate::error::Error;
use crate::progress::Progress;
use crate::routing::Router;
use crate::upload::{self, Condition, FAILOVERS_MAX, SendScope, Source, UploadOptions, change_files, new_key};

/// Without blobs, a batch of up to this size is a series of patches.
const PATCHED_BYTES_MAX: u64 = 2 << 20;
/// A longer batch is a blob only if others append too. A fold copies each blob once more.
const BLOB_BYTES_MAX: u64 = 16 << 20;
/// A file with patches that is younger than this probably has other writers.
const QUIET_AFTER: Duration = Duration::from_secs(5);
/// How often in a row a write may contradict the lookup before it about whether the file exists.
const MISSES_MAX: u32 = 5;

pub(super) struct Appender<'a> {
    router: &'a Arc<Router>,
    progress: Progress,
    /// `None` if there was no file at the last lookup, or if it must be looked up again.
    file: Option<Destination>,
    /// The state after the last commit.
    done: Appended,
    in_doubt: u64,
    /// The digest of the last version, if that was committed while more input could follow.
    interim: Option<Bytes>,
    /// Whether other clients seem to append to the file too.
    is_contended: bool,
    /// The supernodes have refused a blob.
    avoids_blobs: bool,
    /// The file's cluster has failed. Unlike an upload, a blob needs nothing from it.
    lacks_base: bool,
}

impl<'a> Appender<'a> {
    pub(super) fn new(router: &'a Arc<Router>, path: &RemotePath, progress: Progress) -> Self {
        let zero = ByteCount::new(0);
        let done = Appended { path: path.clone(), version: VersionId::default(), size: zero, appended: zero };
        Self {
            router,
            progress,
            file: None,
            done,
            in_doubt: 0,
            interim: None,
            is_contended: false,
            avoids_blobs: false,
            lacks_base: false,
        }
    }

    pub(super) fn into_report(self, result: Result<(), Error>) -> Result<Appended, AppendError> {
        match result {
            Ok(()) => Ok(self.done),
            Err(source) => {
                Err(AppendError { appended: self.done.appended, in_doubt: ByteCount::new(self.in_doubt), source })
            }
        }
    }

    pub(super) async fn look_up(&mut self) -> Result<(), Error> {
        self.file = Destination::find(self.router, &self.done.path).await?;
        if let Some(Destination { entry, .. }) = &self.file {
            let now = self.router.settings.seams.clock.wall();
            let age = Duration::from_millis(now.as_millis().abs_diff(entry.modified.as_millis()));
            let is_growing = entry.has_patches() || entry.size().get() == 0;
            self.is_contended |= is_growing && age < QUIET_AFTER && entry.version() != Some(self.done.version);
        }
        Ok(())
    }

    /// Appends all of `rest`. An empty input only creates a missing file.
    pub(super) async fn store(&mut self, mut rest: Batch, shutdown: &Shutdown) -> Result<(), Error> {
        let router = self.router;
        // From here on, calls wait for an election instead of failing with an unknown outcome.
        router.record_bytes_moved();
        let mut backoff = BusyBackoff::new();
        let mut misses = 0;
        let mut has_lost_race = false;
        let mut failovers = 0;
        while rest.length() > 0 || self.done.version == VersionId::default() {
            if shutdown.is_triggered() {
                return Err(Error::Interrupted);
            }
            let before = self.done.appended.get();
            let result = self.store_head(&rest, has_lost_race, shutdown).boxed().await;
            self.progress.set_bytes_done(self.done.appended.get());
            rest.advance(self.done.appended.get() - before);
            let Err(error) = result else {
                backoff.record_progress();
                misses = 0;
                failovers = 0;
                continue;
            };
            let is_miss = error.kind() == Kind::NotFound || error.error_code() == ErrorCode::Exists;
            match error.error_code() {
                _ if self.in_doubt > 0 => return Err(error),
                ErrorCode::Version => has_lost_race = true,
                ErrorCode::ClusterUnreachable if failovers < FAILOVERS_MAX => {
                    failovers += 1;
                    continue;
                }
                _ if is_miss && misses < MISSES_MAX => {
                    misses += 1;
                    self.file = None;
                    continue;
                }
                ErrorCode::Exists => return Err(self.hidden_file_error()),
                _ if error.kind() == Kind::Busy => {}
                _ => return Err(error),
            }
            let delay = backoff.next_delay(&router.settings, Duration::ZERO).ok_or(error)?;
            shutdown.guard(router.settings.seams.clock.sleep(delay)).await;
        }
        Ok(())
    }

    /// Makes one attempt to commit the first bytes of `rest`. An upload can lose every race against the patches of
    /// other clients, so after a loss the file gets a blob, or else patches, or else shorter uploads.
    async fn store_head(&mut self, rest: &Batch, has_lost_race: bool, shutdown: &Shutdown) -> Result<(), Error> {
        let buffers = &self.router.buffers;
        if self.file.is_none() {
            self.look_up().await?;
        }
        let head = rest.head(APPEND_BYTES_MAX as u64, buffers).await?;
        let takes_blobs = !self.avoids_blobs;
        let is_large = head.length() < rest.length();
        let Some(file) = self.file.clone() else {
            // Only one client creates the file, and the others would have sent their bytes in vain.
            let first = if takes_blobs && is_large { Batch::of_bytes(Bytes::new(), false) } else { head };
            return self.create(&first).await;
        };
        if rest.length() == 0 {
            self.record_commit(file.entry.version().unwrap_or_default(), file.entry.size().get());
            return Ok(());
        }
        let prefers_blob = has_lost_race || self.is_contended || self.lacks_base || rest.length() <= BLOB_BYTES_MAX;
        if takes_blobs && is_large && prefers_blob {
            match self.append_blob(&file, rest, shutdown).await {
                Err(error) if error.error_code() == ErrorCode::NotInline && self.in_doubt == 0 => {
                    self.avoids_blobs = true;
                }
                result => return result,
            }
        }
        if has_lost_race || rest.length() <= PATCHED_BYTES_MAX {
            let patch = Patch { appended: head.read_all(buffers).await?, ..Patch::default() };
            self.router.throttle.acquire(head.length()).await;
            match self.commit(&file, &head, patch).await {
                Err(error) if error.error_code() == ErrorCode::NotInline && self.in_doubt == 0 => {}
                result => return result,
            }
        }
        let batch = rest.head(if has_lost_race { BATCH_BYTES_MAX as u64 } else { u64::MAX }, buffers).await?;
        self.upload(&file, &batch, shutdown).await
    }

    async fn create(&mut self, batch: &Batch) -> Result<(), Error> {
        let source = Source::bytes(batch.read_all(&self.router.buffers).await?);
        let options = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
        self.in_doubt = batch.length();
        match upload::run(self.router, source, &self.done.path, options, SendScope::WholeFile, None).boxed().await {
            Ok(details) => self.record_commit(details.receipt.version, details.receipt.size.get()),
            Err(Error::UploadFailed { source, .. }) => return Err(self.record_refusal(*source)),
            Err(error) => return Err(error),
        }
        // The rest of the input may arrive after the file has been renamed.
        if batch.growth() == Growth::Interim { self.look_up().await } else { Ok(()) }
    }

    async fn append_blob(&mut self, file: &Destination, batch: &Batch, shutdown: &Shutdown) -> Result<(), Error> {
        let router = self.router;
        let uploading = upload_blob(router, &file.entry.path, batch, &self.progress).boxed();
        let blob = match shutdown.guard(uploading).await.unwrap_or(Err(Error::Interrupted)) {
            Err(Error::UploadFailed { source, .. }) => return Err(*source),
            uploaded => uploaded?,
        };
        let mut backoff = BusyBackoff::new();
        loop {
            let patch = Patch { appended_blob: Some(blob.clone()), ..Patch::default() };
            match self.commit(file, batch, patch).await {
                Err(error) if error.kind() == Kind::Busy && self.in_doubt == 0 => {
                    let delay = backoff.next_delay(&router.settings, Duration::ZERO).ok_or(error)?;
                    shutdown.guard(router.settings.seams.clock.sleep(delay)).await.ok_or(Error::Interrupted)?;
                }
                result => return result,
            }
        }
    }

    /// Commits `patch`, which has the content of `batch`.
    async fn commit(&mut self, file: &Destination, batch: &Batch, patch: Patch) -> Result<(), Error> {
        let time_nanos = self.now_nanos();
        let patch = Patch {
            target: Some(file.target(batch.growth(), time_nanos)),
            metadata: vec![Pair { key: MODIFIED_NANOS.to_owned(), value: time_nanos.to_string() }],
            ..patch
        };
        let request = request_of(patch, time_nanos);
        let key = new_key(self.router).await?;
        self.in_doubt = batch.length();
        let outcome = change_files(self.router, key, request).await?.pop();
        let outcome = outcome.ok_or_else(|| Error::protocol("a change without an outcome"))?;
        let outcome = outcome.map_err(|error| self.record_refusal(error))?;
        if let Some((file, place)) = self.file.as_mut().zip(outcome.moved_to) {
            file.place = place;
        }
        let patched = outcome.patched.unwrap_or_default();
        if self.done.appended.get() > 0 {
            self.is_contended = patched.size != self.done.size.get() + batch.length();
        }
        self.record_commit(VersionId::new(outcome.version), patched.size);
        self.interim = (batch.growth() == Growth::Interim).then_some(patched.digest);
        Ok(())
    }

    /// Stores nothing if it finds that the next attempt needs a blob.
    async fn upload(&mut self, file: &Destination, batch: &Batch, shutdown: &Shutdown) -> Result<(), Error> {
        let mut upload = AppendUpload::open(self.router, file, batch, self.now_nanos()).await?;
        if !self.avoids_blobs && !self.lacks_base && upload.lacks_base().await {
            self.lacks_base = true;
            return Ok(());
        }
        for _ in 0..PUBLISH_TRIES_MAX {
            shutdown.guard(upload.store_needed(&self.progress)).await.unwrap_or(Err(Error::Interrupted))?;
            self.in_doubt = batch.length();
            match upload.publish().await? {
                Publication::Done { version, digest } => {
                    self.record_commit(version, upload.size());
                    self.interim =
                        digest.filter(|_| batch.growth() == Growth::Interim).map(|it| it.bytes().to_vec().into());
                    return Ok(());
                }
                Publication::NeedsChunks => self.in_doubt = 0,
                Publication::Failed(error) => return Err(self.record_refusal(error)),
            }
        }
        let message = format!("the chunks of {} keep losing their copies", file.entry.path);
        Err(refusal(RpcError::new(Kind::Retry, ErrorCode::ChunkNotStored, message)))
    }

    /// Declares that the input has ended with the last version, so that the history and object lock keep that version.
    pub(super) async fn end_interim(&mut self) -> Result<(), Error> {
        let Some((file, if_digest)) = self.file.as_ref().zip(self.interim.take()) else { return Ok(()) };
        let time_nanos = self.now_nanos();
        let target = Some(Target { if_digest, ..file.target(Growth::Appended, time_nanos) });
        let request = request_of(Patch { target, ..Patch::default() }, time_nanos);
        let outcomes = change_files(self.router, new_key(self.router).await?, request).await?;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    /// Records that the bytes in doubt are in the file.
    fn record_commit(&mut self, version: VersionId, size: u64) {
        self.done.appended = ByteCount::new(self.done.appended.get() + std::mem::take(&mut self.in_doubt));
        self.done.version = version;
        self.done.size = ByteCount::new(size);
    }

    /// Records that the bytes in doubt will never be in the file.
    const fn record_refusal(&mut self, error: Error) -> Error {
        self.in_doubt = 0;
        error
    }

    fn hidden_file_error(&self) -> Error {
        let message = format!("appending to {} needs the rights read and write", self.done.path);
        refusal(RpcError::new(Kind::Denied, ErrorCode::Denied, message))
    }

    fn now_nanos(&self) -> i64 {
        nanos(self.router.settings.seams.clock.wall().as_millis())
    }
}

fn request_of(patch: Patch, time_nanos: i64) -> ChangeFilesRequest {
    let changes = vec![Change { time_nanos, action: Some(Action::Patch(patch)), lock_epoch: 0 }];
    ChangeFilesRequest { changes, in_place: true, ..ChangeFilesRequest::default() }
}
