//! Stores a payload as an object or as a part.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::upload::{Condition, UploadOptions};
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    BucketSettings, Change, Description, Digests, GetBucketSettingsRequest, ObjectWrite, SetDigests, VersioningState,
};
use proto::objects::{Purpose, path_of_key};

use super::{conditions, description, set_header};
use crate::memory::Reservation;
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::s3::body::{ExpectedDigests, Payload, Verdict, checksum};
use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::guard::ENCRYPTION;
use crate::s3::operations::Operation;
use crate::transfer::upload::{self, AbortGuard};

/// S3's limit for one request.
const PAYLOAD_BYTES_MAX: u64 = 5 << 30;
/// A request with a header that begins like this asks for more than a directory.
const OBJECT_HEADERS: [&str; 7] =
    ["if-", "x-amz-meta-", "x-amz-tagging", "x-amz-object-lock-", "x-amz-acl", "x-amz-grant-", ENCRYPTION];

pub(in crate::s3) struct StoredObject {
    pub(in crate::s3) digests: Digests,
    /// Set if the bucket has versioning enabled.
    pub(in crate::s3) version_id: Option<String>,
    pub(in crate::s3) encrypted: bool,
}

impl StoredObject {
    pub(in crate::s3) fn etag(&self) -> String {
        hex::encode(&self.digests.md5)
    }

    pub(in crate::s3) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        set_header(&mut headers, "etag", format!("\"{}\"", self.etag()));
        if let Some(it) = &self.digests.checksum {
            set_header(&mut headers, &checksum::header_name(it.algorithm()), checksum::text(it, 0));
        }
        if let Some(id) = &self.version_id {
            set_header(&mut headers, "x-amz-version-id", id);
        }
        if self.encrypted {
            set_header(&mut headers, ENCRYPTION, "AES256");
        }
        headers
    }
}

/// The parts of a write that depend on the bucket's settings.
#[derive(Clone, Copy)]
pub(in crate::s3) struct WriteMode {
    pub(super) versioning: VersioningState,
    /// `versioning` comes from a hint, so the supernodes must check it.
    is_assumed: bool,
    /// The operation, for the change feed. `None` without a feed.
    recorded_as: Option<Operation>,
}

impl WriteMode {
    pub(in crate::s3) fn new(settings: &BucketSettings, operation: Operation) -> Self {
        let recorded_as = settings.records_changes.then_some(operation);
        Self { versioning: settings.versioning(), is_assumed: false, recorded_as }
    }
}

/// The content of an object or a part.
pub(in crate::s3) enum Content {
    Whole(WholeContent),
    /// Too large for one chunk, or of unknown length. It has not been read yet.
    Streamed(Box<RequestBody>, Verdict),
}

/// Verified content in memory.
#[derive(Clone)]
pub(in crate::s3) struct WholeContent {
    bytes: Bytes,
    digests: Digests,
    _memory: Arc<Reservation>,
}

impl Content {
    pub(in crate::s3) async fn receive(call: &Call, payload: Payload, expected: ExpectedDigests) -> Result<Self> {
        let (mut body, verdict) = payload.into_verifying_body(&call.caller.exchange, expected);
        body.limit(PAYLOAD_BYTES_MAX)?;
        let Some(length) = upload::whole_length(&call.caller, body.length) else {
            return Ok(Self::Streamed(Box::new(body), verdict));
        };
        let _memory = Arc::new(call.caller.reserve(length).await?);
        let (bytes, digests) = verdict.finish(body.read_all(length).await)?;
        Ok(Self::Whole(WholeContent { bytes: bytes.into(), digests, _memory }))
    }
}

pub(in crate::s3) async fn put(call: &Call, payload: Payload) -> Result<Response> {
    let (caller, expected) = (&call.caller, ExpectedDigests::from_headers(call, true)?);
    if payload.length == Some(0) && Box::pin(marks_existing_parent(call)).await {
        let Content::Whole(WholeContent { digests, .. }) = Content::receive(call, payload, expected).await? else {
            return Err(Error::internal("the content is not in memory"));
        };
        return Ok(StoredObject { digests, version_id: None, encrypted: false }.headers().into_response());
    }
    let (known, bucket) = (&caller.exchange.gateway.s3_hints.versioning, (caller.user.id, call.bucket()));
    let may_assume = upload::whole_length(caller, payload.length).is_some() && !description::needs_settings(call);
    let stored = match known.get(&bucket).filter(|_| may_assume) {
        Some(versioning) => store_on_assumption(call, versioning, payload, expected)
            .await
            .inspect_err(|_| drop(known.remove(&bucket)))?,
        None => {
            let (description, mode) = describe_and_remember(call).await?;
            store_object(call, description, mode, payload, expected).await?
        }
    };
    Ok(stored.headers().into_response())
}

/// Whether the key is the marker of an existing directory above the paths that the caller may write. pyarrow writes
/// the markers of all parents, as `mkdir -p` creates them, and gives up if one is refused.
async fn marks_existing_parent(call: &Call) -> bool {
    let Some(key) = call.address.key.strip_suffix('/') else { return false };
    let Ok(path) = path_of_key(&call.address.bucket, key) else { return false };
    if call.headers.keys().any(|name| OBJECT_HEADERS.iter().any(|prefix| name.as_str().starts_with(prefix))) {
        return false;
    }
    let request = GetBucketSettingsRequest { bucket: call.bucket(), directory: path.to_string(), ..Default::default() };
    call.caller.objects().bucket_settings(request).await.is_ok_and(|reply| reply.leads_to_writable)
        && call.caller.stat(&path).await.is_ok_and(|entry| !entry.is_file())
}

/// Describes the new version, and updates the hint about its bucket.
async fn describe_and_remember(call: &Call) -> Result<(Description, WriteMode)> {
    let (description, settings) = description::from_request(call).await?;
    let (known, bucket) = (&call.caller.exchange.gateway.s3_hints.versioning, (call.caller.user.id, call.bucket()));
    match settings.requires_encryption {
        true => drop(known.remove(&bucket)),
        false => known.insert(bucket, settings.versioning()),
    }
    Ok((description, WriteMode::new(&settings, Operation::PutObject)))
}

/// Stores `payload` without reading the bucket's settings first. Stores it again if they have changed.
async fn store_on_assumption(
    call: &Call,
    versioning: VersioningState,
    payload: Payload,
    expected: ExpectedDigests,
) -> Result<StoredObject> {
    let description = description::describe(call, &BucketSettings::default(), false)?;
    let condition = conditions::for_write(call).await?;
    let Content::Whole(content) = Content::receive(call, payload, expected).await? else {
        return Err(Error::internal("the content is not in memory"));
    };
    let assumed = WriteMode { versioning, is_assumed: true, recorded_as: None };
    match publish(call, description, assumed, condition, Content::Whole(content.clone())).await {
        Err(error) if error.code == Code::InvalidBucketState => {
            let (description, mode) = describe_and_remember(call).await?;
            publish(call, description, mode, condition, Content::Whole(content)).await
        }
        // The bucket may have been deleted.
        Err(error) if error.code == Code::AccessDenied => call.settings().await.and(Err(error)),
        outcome => outcome,
    }
}

/// Stores `payload` at the request's key, under the request's conditions.
pub(in crate::s3) async fn store_object(
    call: &Call,
    description: Description,
    mode: WriteMode,
    payload: Payload,
    expected: ExpectedDigests,
) -> Result<StoredObject> {
    let condition = conditions::for_write(call).await?;
    publish(call, description, mode, condition, Content::receive(call, payload, expected).await?).await
}

pub(super) async fn publish(
    call: &Call,
    Description { metadata, attributes }: Description,
    WriteMode { versioning, is_assumed, recorded_as }: WriteMode,
    condition: Condition,
    content: Content,
) -> Result<StoredObject> {
    let (encrypted, versioned) =
        (attributes.as_ref().is_some_and(|it| it.encrypted), versioning == VersioningState::Enabled);
    let metadata = metadata.into_iter().map(|pair| (pair.name, pair.value)).collect();
    let purpose = Box::new(Purpose::Object(ObjectWrite {
        key: call.key(),
        attributes,
        assumes_versioning: is_assumed.then_some(versioned),
        from_form: recorded_as == Some(Operation::PostObject),
        from_copy: recorded_as == Some(Operation::CopyObject),
    }));
    let (version, digests) = Box::pin(store(call, purpose, metadata, condition, content)).await?;
    Ok(StoredObject { digests, version_id: versioned.then(|| version.to_string()), encrypted })
}

/// Stores an object or a part at the request's key. Returns the new version and its digests.
pub(in crate::s3) async fn store(
    call: &Call,
    mut purpose: Box<Purpose>,
    metadata: BTreeMap<String, String>,
    condition: Condition,
    content: Content,
) -> Result<(u64, Digests)> {
    let caller = &call.caller;
    let path = path_of_key(&call.address.bucket, &call.key()).map_err(Problem::from)?;
    let (body, verdict) = match content {
        Content::Streamed(body, verdict) => (*body, verdict),
        Content::Whole(WholeContent { bytes, digests, _memory }) => {
            purpose.set_digests(digests.clone());
            let options = UploadOptions { condition, metadata, purpose: Some(purpose), ..UploadOptions::default() };
            let receipt = caller.objects().put(bytes, &path, options).await.map_err(upload_error)?;
            return Ok((receipt.version.get(), digests));
        }
    };
    let mut options = upload::options(caller, body.length, condition, metadata)?;
    options.purpose = Some(purpose);
    let mut upload = caller.uploads().open_chunked(&path, options).await.map_err(upload_error)?;
    let guard = AbortGuard::new(caller, &upload);
    if call.early_headers.set_version(upload.id().version(), upload.has_other_clusters()) {
        // The id must not change behind the headers. The copy starts again as a whole instead.
        upload.pin();
    }
    let ((), digests) = verdict.finish(upload::append(caller, &mut upload, body).await)?;
    let action = Action::SetDigests(SetDigests { upload_id: upload.id().get(), digests: Some(digests.clone()) });
    caller.objects().change(Change { action: Some(action), ..Change::default() }).await?;
    let receipt = upload.finish().await.map_err(upload_error)?;
    guard.disarm();
    Ok((receipt.version.get(), digests))
}

/// Maps `NotFound` to `AccessDenied`, because an upload fails with `NotFound` if the caller lacks a right.
fn upload_error(error: client::Error) -> Error {
    match error.error_code() {
        proto::error::ErrorCode::NotFound => Error::new(Code::AccessDenied, "access to the key is denied"),
        _ => error.into(),
    }
}
