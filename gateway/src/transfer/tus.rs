//! Resumable uploads by the tus protocol 1.0.0, with its creation and termination extensions.
//!
//! Invariants: all bytes before a reported offset are stored durably, and any gateway can continue the upload from that
//! offset. The offset equals the length only after the file is published (P1).
//!
//! A resumable upload is an ordinary open upload whose progress the supernodes store
//! (`client/src/upload/chunked/mod.rs`). The alternative, storing each part as a temporary file, would let a client
//! pause for longer. However, every byte would be written twice and count twice against the quota, and the uploader
//! would need the `read` right.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::upload::RESUMABLE_CHUNKS_MAX;
use common::ids::UploadId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use serde::Deserialize;
use tokio::sync::RwLock;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::upload::Content;
use super::{conditions, media_type, upload};
use crate::auth::Caller;
use crate::extract::Path;
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::state::Gateway;

const VERSION: &str = "1.0.0";
const METADATA_BYTES_MAX: usize = 8 << 10;
/// How long HEAD waits for an interrupted request that is still storing its bytes. That request will change the offset
/// when it finishes.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new()
        .routes(routes!(describe_uploads, create_upload))
        .routes(routes!(get_upload_offset, append_to_upload, cancel_upload))
        .layer(from_fn(check_version))
}

/// Applies X-HTTP-Method-Override, for clients that cannot send PATCH or DELETE. Must run before routing.
pub(crate) fn override_method<B>(request: &mut Request<B>) {
    let named =
        |method: &Method| request.headers().get("x-http-method-override").is_some_and(|it| it == method.as_str());
    if request.method() == Method::POST
        && request.uri().path().starts_with("/api/v1/uploads/")
        && let Some(method) = [Method::PATCH, Method::DELETE].into_iter().find(named)
    {
        *request.method_mut() = method;
    }
}

async fn check_version(request: Request, next: Next) -> impl IntoResponse {
    let is_other = request.headers().get("tus-resumable").is_some_and(|version| version != VERSION);
    let response = if is_other && request.method() != Method::OPTIONS {
        let detail = format!("the gateway supports only tus {VERSION}");
        Problem::new(StatusCode::PRECONDITION_FAILED, ErrorCode::Precondition, detail).into_response()
    } else {
        next.run(request).await
    };
    ([("tus-resumable", VERSION), ("tus-version", VERSION)], response)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct Upload {
    /// The last segment of the upload's `Location`.
    id: String,
}

impl Upload {
    fn id(&self) -> Result<UploadId, Problem> {
        let id = self.id.parse::<u64>().ok().filter(|id| i64::try_from(*id).is_ok()).map(UploadId::new);
        id.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, ErrorCode::UploadNotFound, "there is no such upload"))
    }

    fn append_lock(&self, caller: &Caller) -> Result<Arc<RwLock<()>>, Problem> {
        caller.exchange.gateway.appends.get_or_insert_with(&(caller.user.id, self.id()?), || Ok(Arc::default()))
    }
}

/// Returns the supported version and extensions of tus.
#[utoipa::path(options, path = "/api/v1/uploads", tag = "uploads", security(()),
    responses((status = 204, description = "See Tus-Version and Tus-Extension")))]
async fn describe_uploads() -> impl IntoResponse {
    (StatusCode::NO_CONTENT, [("tus-extension", "creation,termination")])
}

/// Creates a resumable upload.
///
/// `If-None-Match` and `If-Match` work as for PUT.
#[utoipa::path(post, path = "/api/v1/uploads", tag = "uploads", params(
        ("Upload-Length" = u64, Header, description = "The size of the file"),
        ("Upload-Metadata" = String, Header, description = "`path` (/BUCKET/PATH) and optionally `filetype`, in Base64",
            example = "path L3RlYW0vbmV3")),
    responses((status = 201, description = "Location is the URL of the upload")))]
async fn create_upload(caller: Caller, headers: HeaderMap) -> Result<Response, Problem> {
    let size = numeric_header(&headers, "Upload-Length")?;
    let text = headers.get("upload-metadata").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let fields = parse_metadata(text).ok_or_else(|| {
        Problem::invalid("Upload-Metadata must have distinct keys with Base64 values, and at most 8 KiB")
    })?;
    let field = |key| str::from_utf8(fields.get(key)?).ok();
    let path =
        field("path").ok_or_else(|| Problem::invalid("Upload-Metadata needs `path`, with /BUCKET/PATH in UTF-8"))?;
    let name = field("filename").filter(|_| path.ends_with('/')).unwrap_or_default();
    let path: RemotePath = format!("/{}{name}", path.strip_prefix('/').unwrap_or(path)).parse()?;
    caller.exchange.notes.set_path(path.as_str());
    let condition = conditions::for_write(&caller, &path, &headers).await?;
    let mut options = upload::options(&caller, Some(size), condition, media_type::metadata(field("filetype")))?;
    (options.resumable, options.label) = (true, text.to_owned());
    options.chunk_bytes_max = options.chunk_bytes_max.min(chunk_bytes(size));
    let upload = caller.uploads().open_chunked(&path, options).await.map_err(upload_problem)?;
    let location = format!("/api/v1/uploads/{}", upload.id().get());
    if size == 0 {
        upload.finish().await.map_err(upload_problem)?;
    }
    Ok((StatusCode::CREATED, [("location", &*location), ("upload-offset", "0")]).into_response())
}

/// Returns the offset at which an upload continues, and keeps the upload from expiring.
#[utoipa::path(head, path = "/api/v1/uploads/{id}", tag = "uploads", params(Upload),
    responses((status = 200, description = "See Upload-Offset and Upload-Length")))]
async fn get_upload_offset(caller: Caller, Path(upload): Path<Upload>) -> Result<impl IntoResponse, Problem> {
    caller.exchange.gateway.seams.clock.timeout(APPEND_WAIT_MAX, upload.append_lock(&caller)?.write()).await;
    let upload = caller.uploads().continue_chunked(upload.id()?).await?;
    caller.exchange.notes.set_path(upload.path().as_str());
    Ok([
        ("upload-offset", upload.offset().to_string()),
        ("upload-length", upload.size_max().to_string()),
        ("upload-metadata", upload.label().to_owned()),
    ])
}

/// Appends the body to an upload. The request with the last byte publishes the file.
#[utoipa::path(patch, path = "/api/v1/uploads/{id}", tag = "uploads",
    params(Upload, ("Upload-Offset" = u64, Header, description = "The current offset of the upload")),
    request_body(content = Option<Content>, content_type = "application/offset+octet-stream"),
    responses((status = 204, description = "Upload-Offset is the new offset")))]
async fn append_to_upload(
    caller: Caller,
    Path(upload): Path<Upload>,
    headers: HeaderMap,
    mut body: RequestBody,
) -> Result<Response, Problem> {
    let media_type = headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes()).unwrap_or_default();
    if !media_type.eq_ignore_ascii_case(b"application/offset+octet-stream") {
        let detail = "Content-Type must be application/offset+octet-stream";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::MediaType, detail));
    }
    let claimed = numeric_header(&headers, "Upload-Offset")?;
    let _appending = upload.append_lock(&caller)?.read_owned().await;
    let mut upload = caller.uploads().continue_chunked(upload.id()?).await?;
    caller.exchange.notes.set_path(upload.path().as_str());
    if claimed != upload.offset() {
        let detail = format!("the upload continues at offset {}, not at {claimed}", upload.offset());
        return Err(Problem::new(StatusCode::CONFLICT, ErrorCode::UploadOffset, detail));
    }
    if claimed == upload.size_max() {
        body.limit(0)?;
        body.has_more().await?;
    } else {
        upload::append(&caller, &mut upload, body).await?;
    }
    let offset = upload.offset();
    if offset == upload.size_max() && offset > claimed {
        upload.finish().await.map_err(upload_problem)?;
    }
    Ok((StatusCode::NO_CONTENT, [("upload-offset", offset)]).into_response())
}

/// Cancels an upload that is not complete.
#[utoipa::path(delete, path = "/api/v1/uploads/{id}", tag = "uploads", params(Upload),
    responses((status = 204, description = "Cancelled")))]
async fn cancel_upload(caller: Caller, Path(upload): Path<Upload>) -> Result<StatusCode, Problem> {
    caller.uploads().cancel_chunked(upload.id()?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Chunks are small, because a request that resumes in the middle of a chunk must store that chunk again.
fn chunk_bytes(size: u64) -> u64 {
    (size / 256).clamp(1 << 20, 4 << 20).max(size.div_ceil(RESUMABLE_CHUNKS_MAX.into())).next_power_of_two()
}

fn upload_problem(error: client::Error) -> Problem {
    conditions::map_precondition_error(error.into())
}

fn numeric_header(headers: &HeaderMap, name: &str) -> Result<u64, Problem> {
    let digits = headers.get(name).filter(|value| value.as_bytes().iter().all(u8::is_ascii_digit));
    let number = digits.and_then(|value| value.to_str().ok()?.parse().ok());
    number.ok_or_else(|| Problem::invalid(format!("the header {name} must be a number of bytes")))
}

pub(crate) fn parse_metadata(text: &str) -> Option<BTreeMap<&str, Vec<u8>>> {
    let mut fields = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once(' ').unwrap_or((pair, ""));
        if text.len() > METADATA_BYTES_MAX || fields.insert(key, BASE64_STANDARD.decode(value).ok()?).is_some() {
            return None;
        }
    }
    Some(fields)
}
