//! Stores a small file inline at the supernodes, with one request and one commit.
//!
//! Invariant (P1, P4): as for every upload, failure is reported only if the file will never appear. If the reply is
//! lost, the client uses the idempotency key to determine the outcome: it either finds the stored file or commits an
//! abort for that key.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{Digest, NodeId, UploadId};
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;
use proto::objects::Purpose;

use super::failed_upload::{abort_by_key, content_mismatch_error, is_login_error, not_started_error, proves_absence};
use super::purpose::{self, PurposeFields};
use super::receipt::{CopyPlace, UploadReceipt};
use super::session::UploadOutcome;
use super::source::content::Content;
use super::source::repeatable::SeekableSource;
use super::source::stamp::Change;
use super::{UploadKey, UploadOptions};
use crate::error::Error;
use crate::model::Entry;
use crate::routing::{Router, StoredFile};
use crate::task::run_blocking;

/// Stores the file that `source` supplies, if it is small enough. Returns `None` if it needs an ordinary upload.
pub(super) async fn store(
    router: &Arc<Router>,
    source: Arc<SeekableSource>,
    key: UploadKey,
    path: &RemotePath,
    options: &UploadOptions,
) -> Result<Option<UploadReceipt>, Error> {
    let bytes_max = router.small_file_bytes_max();
    let needs_cluster = match options.purpose.as_deref() {
        // A mount stores its inline files by itself.
        Some(Purpose::Mount(_)) => true,
        // The supernodes would refuse it: see `Write::is_later_part`.
        Some(Purpose::Part(part)) => source.size() > 0 && part.part_number > 1,
        _ => false,
    };
    if bytes_max == 0 || source.size() > bytes_max || needs_cluster {
        return Ok(None);
    }
    let Some(bytes) = read(router, &source).await.map_err(|error| not_started_error(path, error))? else {
        return Ok(None);
    };
    let content = content_of(&bytes);
    let PurposeFields { metadata, purpose } =
        purpose::encode(router, options).map_err(|error| not_started_error(path, error))?;
    let file = names::FilePut {
        idempotency_key: key.key.bytes().to_vec().into(),
        key_born_millis: key.born.as_millis(),
        path: path.to_string(),
        condition: Some(options.condition.into()),
        metadata,
        purpose,
        content: bytes,
        digest: content.digest.bytes().to_vec().into(),
        request_id: router.item_request_id(),
    };
    if !Router::is_small_enough(&file) {
        return Ok(None);
    }
    options.progress.set_total(content.size, 0);
    let sending = async {
        router.throttle.acquire(content.size).await;
        router.put_file(file).await
    };
    let stored = options.shutdown.guard(sending).await.unwrap_or(Err(Error::Interrupted));
    let put = Put { router, key, path, options, content };
    match stored {
        Ok(stored) => put.receipt(stored),
        Err(error) => put.abort_or_recover(error).await.map(Some),
    }
}

/// Returns the receipt for the small file `entry`, which is already stored under this upload's key. The file was stored
/// either by a request that was presumed lost or by an earlier run.
pub(super) async fn recover_receipt(
    router: &Arc<Router>,
    source: Option<Arc<SeekableSource>>,
    key: UploadKey,
    entry: Entry,
    options: &UploadOptions,
) -> Result<UploadReceipt, Error> {
    let path = &entry.path;
    let bytes = match source.filter(|source| source.size() == entry.size().get()) {
        Some(source) => read(router, &source).await.map_err(|error| not_started_error(path, error))?,
        None => None,
    };
    let content = bytes.map(|bytes| content_of(&bytes)).filter(|content| content.matches_entry(&entry));
    let content = content.ok_or_else(|| not_started_error(path, content_mismatch_error()))?;
    let version = entry.version().ok_or_else(|| Error::protocol("a file without a version"))?;
    let put = Put { router, key, path, options, content };
    let already_published = options.key.is_some();
    Ok(UploadReceipt { already_published, ..put.receipt_of(UploadId::new(version.get())) })
}

fn content_of(bytes: &[u8]) -> Content {
    Content { size: bytes.len() as u64, digest: Digest::new(*blake3::hash(bytes).as_bytes()), chunks: 0 }
}

/// Reads the whole file. Returns `None` if it changed meanwhile: only an ordinary upload can handle changes.
async fn read(router: &Arc<Router>, source: &Arc<SeekableSource>) -> Result<Option<Bytes>, Error> {
    let (reader, length) = (Arc::clone(source), usize::try_from(source.size()).unwrap_or(usize::MAX));
    let buffers = router.buffers.clone();
    let read = move || reader.read_frame(0, length, &buffers).map(|frame| Bytes::copy_from_slice(&frame));
    let bytes = if source.is_on_disk() { run_blocking(read).await? } else { read()? };
    let is_same = source.detect_change().await?.is_none_or(|(change, _)| change == Change::None);
    Ok(is_same.then_some(bytes))
}

/// An inline upload in progress.
struct Put<'a> {
    router: &'a Arc<Router>,
    key: UploadKey,
    path: &'a RemotePath,
    options: &'a UploadOptions,
    content: Content,
}

impl Put<'_> {
    /// The receipt for the supernodes' reply; `None` if the file needs an ordinary upload.
    fn receipt(&self, stored: StoredFile) -> Result<Option<UploadReceipt>, Error> {
        let StoredFile { outcome, durability, places } = stored;
        let Some(status) = outcome.status else {
            let refusal = RpcError::from(outcome.refusal.unwrap_or_default());
            if refusal.code == ErrorCode::NotInline {
                // Other files would be refused too, so disable inline storage until the supernodes report their limit
                // again.
                self.router.set_small_file_bytes_max(0);
                return Ok(None);
            }
            if refusal.code == ErrorCode::NotEnoughClusters {
                // An ordinary upload retries this refusal without delaying other files.
                return Ok(None);
            }
            return Err(not_started_error(self.path, Error::Call { call: "upload", source: Box::new(refusal) }));
        };
        if status.state() != names::UploadState::Published {
            // An earlier call with this key has opened an ordinary upload.
            return Ok(None);
        }
        let upload = UploadId::new(status.upload_id);
        // The reply includes the entry only if the key had been used before.
        let known = status.entry.map(Entry::try_from).transpose()?;
        if known.as_ref().is_some_and(|entry| !self.content.matches_entry(entry)) {
            let (path, source) = (self.path.clone(), Box::new(content_mismatch_error()));
            return Err(Error::UploadFailed { path, upload: Some(upload), source });
        }
        let receipt = self.receipt_of(upload);
        let places = places.iter().cloned().map(CopyPlace::from).collect();
        let already_published = known.is_some() && self.options.key.is_some();
        Ok(Some(UploadReceipt { durability: Some(durability.into()), places, already_published, ..receipt }))
    }

    fn receipt_of(&self, upload: UploadId) -> UploadReceipt {
        self.options.progress.record_transferred(self.content.size);
        UploadReceipt {
            path: self.path.clone(),
            version: upload.version(),
            upload,
            size: ByteCount::new(self.content.size),
            digest: self.content.digest,
            durability: None,
            places: Vec::new(),
            cluster: None,
            chunks: 0,
            chunks_sent: 0,
            sent: ByteCount::new(self.content.size),
            already_published: false,
        }
    }

    /// Determines the outcome of an interrupted or unanswered request, and prevents it from being applied later.
    async fn abort_or_recover(&self, cause: Error) -> Result<UploadReceipt, Error> {
        if proves_absence(&cause) && (self.options.key.is_none() || !is_login_error(&cause)) {
            return Err(not_started_error(self.path, cause));
        }
        let wait = self.router.settings.limits.outcome_wait_max;
        let unknown = |source: Error| Error::OutcomeUnknown {
            path: self.path.clone(),
            upload: None,
            key: self.key.key,
            source: Box::new(source),
        };
        // A request has used the key, so a refused login must not count as an abort.
        let options = UploadOptions { key: Some(self.key), ..self.options.clone() };
        match abort_by_key(self.router, self.key, self.path, &options, wait).await {
            Ok(UploadOutcome::Published(entry)) if self.content.matches_entry(&entry) => {
                let version = entry.version().ok_or_else(|| Error::protocol("a file without a version"))?;
                Ok(self.receipt_of(UploadId::new(version.get())))
            }
            Ok(UploadOutcome::Published(_)) => Err(not_started_error(self.path, content_mismatch_error())),
            Ok(UploadOutcome::Aborted | UploadOutcome::Refused { .. }) => Err(not_started_error(self.path, cause)),
            Ok(UploadOutcome::Open) => Err(unknown(cause)),
            Err(error) => {
                tracing::warn!(path = %self.path, %error, "cannot determine whether the file was stored");
                Err(unknown(cause))
            }
        }
    }
}

impl From<names::GroupPlace> for CopyPlace {
    fn from(place: names::GroupPlace) -> Self {
        Self { node: NodeId::new(place.node_id), name: place.node, host: place.host, zone: place.zone, chunks: 0 }
    }
}
