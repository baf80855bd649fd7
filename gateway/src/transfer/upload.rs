//! Stores a request body as a file, in chunks that travel in parallel.
//!
//! Invariants: a file is published only after its body has ended without an error. Each chunk reserves memory
//! separately, so concurrent uploads take turns and all make progress (P10).

use std::collections::BTreeMap;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::upload::{
    ChunkWriter, ChunkedOptions, ChunkedUpload, Condition, CurrentId, StoredChunk, UploadOptions, UploadReceipt,
};
use common::path::RemotePath;
use common::task;
use common::units::CHUNK_BYTES_MAX;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use headers::HeaderMapExt;
use proto::objects::Purpose;
use serde::Serialize;
use tokio_util::task::AbortOnDropHandle;
use utoipa::ToSchema;

use super::{conditions, media_type};
use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;
use crate::request_body::RequestBody;

const FILE_BYTES_MAX: u64 = CHUNK_BYTES_MAX * proto::CHUNKS_PER_VERSION_MAX as u64;
const CHUNKS_IN_FLIGHT_MAX: usize = 4;
const CHUNK_BYTES_MIN: u64 = 4 << 20;
/// The default part size of the AWS tools.
const WHOLE_BYTES_MAX: u64 = 8 << 20;
/// Larger files get larger chunks, so that a file has at most this many chunks.
const CHUNKS_WANTED_MAX: u64 = 1024;

/// Any bytes.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(super) struct Content(#[expect(dead_code, reason = "only the schema is used")] Vec<u8>);

/// A stored file.
#[derive(Serialize, ToSchema)]
pub(super) struct Receipt {
    path: String,
    version: u64,
    size: u64,
    /// BLAKE3, in hexadecimal.
    digest: String,
    /// The copies, hosts and zones that store the file.
    #[schema(value_type = Option<Object>)]
    durability: Option<client::names::Durability>,
}

/// The response to a successful PUT. `path` is the name under which the uploader knows the file.
pub(super) fn created_response(path: String, stored: &UploadReceipt) -> Response {
    let &UploadReceipt { version, size, digest, durability, .. } = stored;
    let receipt = Receipt { path, version: version.get(), size: size.get(), digest: digest.to_string(), durability };
    let mut response = (StatusCode::CREATED, Json(receipt)).into_response();
    response.headers_mut().typed_insert(conditions::etag(version, digest));
    response
}

pub(super) async fn put(
    caller: &Caller,
    path: &RemotePath,
    condition: Condition,
    headers: &HeaderMap,
    body: RequestBody,
) -> Result<UploadReceipt, Problem> {
    put_with_metadata(caller, path, condition, headers, BTreeMap::new(), None, body).await
}

pub(crate) async fn put_with_metadata(
    caller: &Caller,
    path: &RemotePath,
    condition: Condition,
    headers: &HeaderMap,
    metadata: BTreeMap<String, String>,
    purpose: Option<Box<Purpose>>,
    body: RequestBody,
) -> Result<UploadReceipt, Problem> {
    store(caller, path, condition, headers, metadata, purpose, body).await.map_err(Problem::retry_if_upload_is_lost)
}

async fn store(
    caller: &Caller,
    path: &RemotePath,
    condition: Condition,
    headers: &HeaderMap,
    mut metadata: BTreeMap<String, String>,
    purpose: Option<Box<Purpose>>,
    mut body: RequestBody,
) -> Result<UploadReceipt, Problem> {
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(Problem::invalid("PUT cannot store a part of a file").hint("resume uploads with /api/v1/uploads"));
    }
    metadata.extend(media_type::metadata(headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok())));
    if let Some(length) = whole_length(caller, body.length) {
        let _memory = caller.reserve(length).await?;
        let options = UploadOptions { condition, metadata, purpose, ..UploadOptions::default() };
        return Ok(caller.objects().put(body.read_all(length).await?.into(), path, options).await?);
    }
    let mut options = options(caller, body.length, condition, metadata)?;
    options.purpose = purpose;
    let mut upload = caller.uploads().open_chunked(path, options).await?;
    let guard = AbortGuard::new(caller, &upload);
    if body.length.is_none() {
        // Enforce the bucket's size limit here. If the size is unknown, the supernodes can refuse the file only after
        // the whole upload.
        let bucket = caller.buckets().find(path.bucket().unwrap_or_default()).await?;
        body.limit(bucket.and_then(|bucket| bucket.max_file_bytes).unwrap_or(u64::MAX))?;
    }
    append(caller, &mut upload, body).await?;
    let receipt = upload.finish().await?;
    guard.disarm();
    Ok(receipt)
}

/// Returns `length` if a body of that length is read into memory and stored as one chunk, which saves two commits.
pub(crate) fn whole_length(caller: &Caller, length: Option<u64>) -> Option<u64> {
    length.filter(|length| *length <= WHOLE_BYTES_MAX.min(caller.exchange.gateway.memory.share_bytes() / 2))
}

pub(crate) fn options(
    caller: &Caller,
    size: Option<u64>,
    condition: Condition,
    metadata: BTreeMap<String, String>,
) -> Result<ChunkedOptions, Problem> {
    if size > Some(FILE_BYTES_MAX) {
        return Err(Problem::too_large(format!("a file can have at most {FILE_BYTES_MAX} bytes")));
    }
    let affordable = caller.exchange.gateway.memory.share_bytes();
    let mut options = ChunkedOptions::new(size, chunk_bytes(size.unwrap_or(0), affordable));
    (options.condition, options.metadata) = (condition, metadata);
    Ok(options)
}

/// The chunk size for a file of `size` bytes, if a chunk may use `affordable_bytes` of memory.
pub(super) fn chunk_bytes(size: u64, affordable_bytes: u64) -> u64 {
    let wanted = size.div_ceil(CHUNKS_WANTED_MAX).next_power_of_two();
    wanted.min(CHUNK_BYTES_MAX).min(1 << affordable_bytes.ilog2()).max(CHUNK_BYTES_MIN)
}

/// Aborts an upload whose request has failed or was cancelled.
pub(crate) struct AbortGuard(Option<(Caller, CurrentId)>);

impl AbortGuard {
    pub(crate) fn new(caller: &Caller, upload: &ChunkedUpload) -> Self {
        Self(Some((caller.clone(), upload.current_id())))
    }

    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for AbortGuard {
    fn drop(&mut self) {
        if let Some((caller, upload)) = self.0.take() {
            // If the abort fails, the upload expires later anyway.
            task::spawn(async move { caller.uploads().abort(upload.get()).await.ok() });
        }
    }
}

/// Stores `body` at the upload's offset. If the body is truncated or stalls, a resumable upload keeps the received
/// bytes, unless the body has a digest.
pub(crate) async fn append(caller: &Caller, upload: &mut ChunkedUpload, mut body: RequestBody) -> Result<(), Problem> {
    body.limit(upload.size_max() - upload.offset())?;
    let (writer, keeps_prefix) = (upload.writer(body.length), upload.is_resumable() && !body.has_digest());
    let mut splitter = Splitter { writer, body, keeps_prefix, interruption: None };
    let tasks = stream::try_unfold(&mut splitter, |splitter| async move {
        Ok(splitter.start_chunk(caller).await?.map(|task| (task, splitter)))
    });
    let mut stored = tasks.map_ok(|task| task.map_err(Problem::internal)).try_buffered(CHUNKS_IN_FLIGHT_MAX).boxed();
    let mut unconfirmed = Vec::new();
    while let Some(chunk) = stored.try_next().await? {
        if keeps_prefix { upload.add(chunk?).await? } else { unconfirmed.push(chunk?) }
    }
    drop(stored);
    for chunk in unconfirmed {
        upload.add(chunk).await?;
    }
    splitter.interruption.map_or(Ok(()), Err)
}

type ChunkTask = AbortOnDropHandle<Result<StoredChunk, client::Error>>;

struct Splitter {
    writer: ChunkWriter,
    body: RequestBody,
    keeps_prefix: bool,
    /// An error in reading the body. It is reported once the bytes received before the error are stored.
    interruption: Option<Problem>,
}

impl Splitter {
    /// Reads the next chunk and starts to send it. Returns `None` at the end of the body.
    async fn start_chunk(&mut self, caller: &Caller) -> Result<Option<ChunkTask>, Problem> {
        if self.interruption.is_some()
            || !self.body.has_more().await.or_else(|it| self.defer_error(it).map(|()| false))?
        {
            return Ok(None);
        }
        let memory = caller.reserve(self.writer.chunk_bytes()).await?;
        let mut chunk = self.writer.next_chunk().await?;
        self.body.read(chunk.room(), |bytes| chunk.extend(bytes)).await.or_else(|problem| self.defer_error(problem))?;
        Ok(Some(AbortOnDropHandle::new(task::spawn(async move {
            let _memory = memory;
            chunk.store().await
        }))))
    }

    fn defer_error(&mut self, problem: Problem) -> Result<(), Problem> {
        if !self.keeps_prefix || problem.status == StatusCode::PAYLOAD_TOO_LARGE {
            return Err(problem);
        }
        self.interruption = Some(problem);
        Ok(())
    }
}
