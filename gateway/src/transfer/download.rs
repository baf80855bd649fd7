//! Answers GET and HEAD for one file.

use std::ops::Range;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::download::{ByteRange, DownloadOptions};
use client::names::Entry;
use common::ids::VersionId;
use common::path::RemotePath;
use headers::{AcceptRanges, CacheControl, ContentLength, HeaderMapExt, LastModified};
use proto::error::ErrorCode;
use proto::names::v1::ResolveReply;

use super::conditions::{Validators, find_arrival};
use super::media_type;
use super::response_body::{self, BUFFERED_BYTES_MAX, Pipe};
use crate::auth::Caller;
use crate::memory::SMALL_BYTES_MAX;
use crate::problem::Problem;

/// Limit on how many times a download restarts because the file was replaced after its lookup.
pub(super) const RESTARTS_MAX: u32 = 5;

/// The version that a response sends.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) entry: Entry,
    /// If absent, the version is resolved by its id, which fails once an append has superseded it.
    pub(super) content: Option<Box<ResolveReply>>,
    /// Whether the URL names the version, so that it never had other content.
    pub(super) is_pinned: bool,
}

impl Source {
    pub(super) async fn resolve(
        caller: &Caller,
        path: &RemotePath,
        version: Option<VersionId>,
    ) -> Result<Self, Problem> {
        let (entry, content) = caller.objects().resolve(path, version).await?;
        Ok(Self { entry, content: Some(Box::new(content)), is_pinned: false })
    }
}

impl From<Entry> for Source {
    fn from(entry: Entry) -> Self {
        Self { entry, content: None, is_pinned: false }
    }
}

pub(crate) async fn respond(
    caller: &Caller,
    entry: Entry,
    request: &Parts,
    is_attachment: bool,
) -> Result<Response, Problem> {
    let mut source = Source::from(entry);
    for _ in 0..RESTARTS_MAX {
        let outcome = respond_with_version(caller, &source, request, is_attachment).await;
        if !outcome.as_ref().is_err_and(|problem| problem.status == StatusCode::NOT_FOUND) {
            return outcome;
        }
        let current = Source::resolve(caller, &source.entry.path, None).await?;
        if current.entry.version() == source.entry.version() {
            return outcome;
        }
        source = current;
    }
    Err(Problem::busy("the file is being replaced too often"))
}

pub(super) async fn respond_with_version(
    caller: &Caller,
    source: &Source,
    request: &Parts,
    is_attachment: bool,
) -> Result<Response, Problem> {
    let entry = &source.entry;
    let arrival = if source.is_pinned { None } else { find_arrival(caller, entry, &request.headers).await? };
    let validators = Validators::from_entry(entry, arrival).ok_or_else(|| {
        Problem::new(StatusCode::CONFLICT, ErrorCode::IsADirectory, format!("{} is a directory", entry.path))
            .hint("list it with /api/v1/list, or download it with /api/v1/zip")
    })?;
    validators.require_match(&request.headers)?;
    let mut headers = HeaderMap::new();
    headers.typed_insert(validators.tag.clone());
    headers.typed_insert(LastModified::from(validators.modified));
    headers.typed_insert(CacheControl::new().with_private().with_no_cache());
    headers.typed_insert(AcceptRanges::bytes());
    let described = media_type::headers(entry, &request.headers, is_attachment);
    if validators.is_cached(&request.headers) {
        entry.require_content()?;
        return Ok((StatusCode::NOT_MODIFIED, headers, described).into_response());
    }
    let size = entry.size().get();
    let range = validators.range(&request.headers, size);
    if range.as_ref().is_some_and(Range::is_empty) {
        let detail = format!("the range is outside the file, which has {size} bytes");
        let problem = Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, ErrorCode::Range, detail);
        return Ok(([(header::CONTENT_RANGE, format!("bytes */{size}"))], problem).into_response());
    }
    let length = range.as_ref().map_or(size, |range| range.end - range.start);
    if length == size || request.method == Method::HEAD {
        entry.require_content()?;
    }
    headers.typed_insert(ContentLength(length));
    let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let position =
        range.as_ref().map(|it| [(header::CONTENT_RANGE, format!("bytes {}-{}/{size}", it.start, it.end - 1))]);
    let body = if request.method == Method::HEAD {
        Body::empty()
    } else {
        let window = window_bytes(caller);
        let reader = caller.clone();
        let source = source.clone();
        let produce = |pipe| async move { read(&reader, &source, range, window, pipe).await };
        let memory = caller.reserve(memory_bytes(length, window)).await?;
        response_body::of_length(&caller.exchange, memory, length, produce).await?
    };
    Ok((status, headers, described, position, body).into_response())
}

/// The memory that a download of `length` bytes needs.
pub(crate) fn memory_bytes(length: u64, window: u64) -> u64 {
    if length <= SMALL_BYTES_MAX { length } else { length.min(window) + BUFFERED_BYTES_MAX }
}

/// The number of bytes that a new download may read ahead. It depends on how much memory is free now.
pub(crate) fn window_bytes(caller: &Caller) -> u64 {
    if !caller.is_anonymous() && caller.exchange.gateway.memory.has_spare_memory() { 14 << 20 } else { 1 << 20 }
}

/// Writes the content of `source` to `to`: the whole version, or `range`, which must not be empty.
pub(super) async fn read(
    caller: &Caller,
    source: &Source,
    range: Option<Range<u64>>,
    window: u64,
    to: Pipe,
) -> Result<(), Problem> {
    let Source { entry, content, .. } = source;
    let length = range.as_ref().map_or(entry.size().get(), |range| range.end - range.start);
    let range = range.map(|range| ByteRange::Between(range.start, range.end - 1));
    let sink = to.into_sink(length, window);
    if let Some(content) = content {
        return Ok(caller.objects().read(ResolveReply::clone(content), range, sink).await?);
    }
    let options = DownloadOptions { range, version: entry.version(), ..DownloadOptions::default() };
    caller.download(&entry.path, sink, options).await?;
    Ok(())
}
