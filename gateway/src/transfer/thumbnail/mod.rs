//! Serves small versions of images.
//!
//! Invariants: the supernodes confirm the right `read` before the cache answers (P9). A decoder runs only under a
//! reservation for the memory that the image's header implies (P10).

mod render;
pub(crate) mod shared;

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::names::Entry;
use common::ids::VersionId;
use headers::HeaderMapExt;
use proto::error::ErrorCode;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::conditions::Validators;
use super::files::Location;
use super::{download, response_body};
use crate::auth::Caller;
use crate::extract::{Path, Query};
use crate::problem::Problem;
use crate::state::Gateway;
use render::{Refusal, Thumbnail};

const FILE_BYTES_MAX: u64 = 64 << 20;
const MEMORY_BYTES_MAX: u64 = 160 << 20;
/// The memory for the download, and later for the thumbnail and its encoder.
const SPARE_BYTES: u64 = 4 << 20;
const WINDOW_BYTES: u64 = 3 << 20;
/// The decoder memory of the first attempt. It is enough for a JPEG of 50 megapixels.
const USUAL_DECODER_BYTES: u64 = 16 << 20;

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(get_thumbnail))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ThumbnailQuery {
    /// The file's version, which lets a browser cache the response. Default: the current one.
    #[param(format = "uint64")]
    version: Option<u64>,
}

/// Returns a JPEG, PNG, GIF or WebP image, upright and reduced to at most 320 x 320 pixels.
///
/// Other content gets status 415, and an image above the limits gets 413.
#[utoipa::path(get, path = "/api/v1/thumbnails/{*path}", tag = "files", params(Location, ThumbnailQuery), responses(
    (status = 200, description = "A JPEG, or a PNG if it has transparency", content(("image/jpeg"), ("image/png"))),
    (status = 304, description = "The file is unchanged")))]
async fn get_thumbnail(
    caller: Caller,
    Path(location): Path<Location>,
    Query(query): Query<ThumbnailQuery>,
    request: HeaderMap,
) -> Result<Response, Problem> {
    let path = location.parse()?;
    let version = match query.version {
        Some(version) => VersionId::new(version),
        None => caller.stat(&path).await?.version().ok_or(Refusal::NotAnImage)?,
    };
    // Unlike `stat`, this needs the right `read`.
    let entry = caller.files().stat_version(&path, version).await?;
    let validators = Validators::from_entry(&entry, None).ok_or(Refusal::NotAnImage)?;
    let mut headers = HeaderMap::new();
    headers.typed_insert(validators.tag.clone());
    let caching = [(header::CACHE_CONTROL, query.version.map_or("private, no-cache", |_| "private, max-age=3600"))];
    // A thumbnail has no date.
    if request.contains_key(header::IF_NONE_MATCH) && validators.is_cached(&request) {
        return Ok((StatusCode::NOT_MODIFIED, headers, caching).into_response());
    }
    let (cache, key) = (&caller.exchange.gateway.thumbnails.cache, (entry.version(), entry.stable_digest()));
    let thumbnail = cache.get_or_insert_async(&key, Box::pin(create(&caller, &entry))).await?;
    Ok((headers, caching, [(header::CONTENT_TYPE, thumbnail.media_type)], thumbnail.bytes).into_response())
}

async fn create(caller: &Caller, entry: &Entry) -> Result<Thumbnail, Problem> {
    entry.require_content()?;
    if entry.size().get() > FILE_BYTES_MAX {
        return Err(Refusal::TooLarge.into());
    }
    // Decoders copy parts of the file.
    let fixed = 2 * entry.size().get() + SPARE_BYTES;
    let mut decoder_bytes = USUAL_DECODER_BYTES.min(caller.exchange.memory().share_bytes().saturating_sub(fixed));
    loop {
        match attempt(caller, entry, fixed, decoder_bytes).await? {
            // Start again, because waiting for more memory while holding the file could deadlock.
            Err(Refusal::NeedsMemory(bytes)) if fixed + bytes <= MEMORY_BYTES_MAX => decoder_bytes = bytes,
            outcome => return Ok(outcome?),
        }
    }
}

async fn attempt(
    caller: &Caller,
    entry: &Entry,
    fixed_bytes: u64,
    decoder_bytes: u64,
) -> Result<Result<Thumbnail, Refusal>, Problem> {
    let memory = caller.reserve(fixed_bytes + decoder_bytes).await?;
    let ((pipe, mut pieces), mut file) = (response_body::pipe(), Vec::with_capacity(entry.size().get() as usize));
    let collecting = async {
        while let Some(piece) = pieces.recv().await {
            file.extend_from_slice(&piece);
        }
        Ok(())
    };
    let source = entry.clone().into();
    tokio::try_join!(download::read(caller, &source, None, WINDOW_BYTES, pipe), collecting)?;
    let decoders = Arc::clone(&caller.exchange.gateway.thumbnails.decoders);
    let permit = decoders.acquire_owned().await.map_err(Problem::internal)?;
    let decoding = tokio::task::spawn_blocking(move || {
        // The decoder continues if the request is cancelled.
        let _held = (memory, permit);
        render::render(&file, decoder_bytes)
    });
    // An error of the task is a panic of the decoder.
    Ok(decoding.await.unwrap_or(Err(Refusal::NotAnImage)))
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        if refusal == Refusal::NotAnImage {
            let detail = "the file is not a valid JPEG, PNG, GIF or WebP image";
            return Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::MediaType, detail);
        }
        Self::too_large("the image is too large for a thumbnail")
    }
}
