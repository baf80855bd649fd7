//! Prepares and completes the requests that `dav-server` answers.

use std::mem::take;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::upload::{Condition, UploadOptions};
use dav_server::fs::DavProp;
use futures::TryStreamExt;
use proto::error::ErrorCode;
use proto::mounts::v1::Step;
use quick_xml::escape::escape;
use tokio::io::AsyncWriteExt;
use xmltree::Element;

use super::backend::{Backend, Known};
use super::quota::FolderSpace;
use super::target::{Change, Depth, Target};
use super::{dead_properties, locks, metadata, xml};
use crate::memory::{Reservation, SMALL_BYTES_MAX};
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::transfer::response_body::{self, Pipe};

const PIECE_BYTES: usize = 32 << 10;
const RESPONSE_END: &[u8] = b"</D:response>";
const FINITE_DEPTH: &str =
    r#"<?xml version="1.0" encoding="utf-8"?><D:error xmlns:D="DAV:"><D:propfind-finite-depth/></D:error>"#;

/// A request body within the limits, and the memory for it and for its response.
struct Document {
    bytes: Vec<u8>,
    /// `None` if the body is empty.
    root: Option<Element>,
    memory: Reservation,
}

impl Document {
    async fn read(target: &Target, body: RequestBody) -> Result<Self, Problem> {
        let all = body.read_all(xml::BYTES_MAX).await?;
        let bytes = all.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&all).trim_ascii().to_vec();
        let memory = target.caller.reserve(SMALL_BYTES_MAX).await?;
        Ok(Self { root: (!bytes.is_empty()).then(|| xml::parse(&bytes)).transpose()?, bytes, memory })
    }
}

pub(super) async fn find_properties(target: Target, body: RequestBody) -> Result<Response, Problem> {
    let is_file = target.existing()?.is_file();
    let depth = match target.depth()? {
        Some(Depth::One) if !is_file => "1",
        Some(Depth::Zero | Depth::One) => "0",
        None if is_file => "0",
        // A missing header means infinity. An answer with one level would look like the whole tree.
        Some(Depth::Infinity) | None => {
            let media_type = [(header::CONTENT_TYPE, "application/xml; charset=utf-8")];
            return Ok((StatusCode::FORBIDDEN, media_type, FINITE_DEPTH).into_response());
        }
    };
    let Document { bytes, root, memory } = Document::read(&target, body).await?;
    let selection = root.as_ref().and_then(|root| root.get_child("prop"));
    let names = |start| selection.is_some_and(|it| xml::children(it).any(|wanted| wanted.name.starts_with(start)));
    let mut known = Known {
        selection: selection.map(|it| xml::children(it).map(dead_properties::name_of).collect()),
        wants_names: root.as_ref().is_some_and(|root| root.get_child("propname").is_some()),
        ..Known::default()
    };
    if selection.is_none() || names("lockdiscovery") {
        known.locks = locks::find(&target.caller, &target.path, depth == "1").await?;
    }
    if names("quota-") && !is_file {
        known.space = Some(FolderSpace::read(&target, depth == "1").await?);
    }
    let (exchange, backend) = (target.caller.exchange.clone(), Backend::new(target, known));
    let (parts, listing) = backend.run(&[("depth", depth)], bytes).await?.into_parts();
    let body = response_body::stream(&exchange, memory, |pipe| relay(backend, listing, pipe)).await?;
    Ok(Response::from_parts(parts, body))
}

/// Collects the library's output, which has one piece per entry, into larger pieces.
async fn relay(backend: Backend, mut listing: dav_server::body::Body, mut pipe: Pipe) -> Result<(), Problem> {
    let mut buffer = Vec::new();
    while let Some(piece) = listing.try_next().await.map_err(Problem::internal)? {
        backend.check()?;
        let missing = backend.missing();
        match piece.strip_suffix(RESPONSE_END).filter(|_| !missing.is_empty()) {
            Some(start) => buffer.extend([start, not_found(&missing).as_bytes(), RESPONSE_END].concat()),
            None => buffer.extend_from_slice(&piece),
        }
        if buffer.len() >= PIECE_BYTES {
            pipe.write_all(&take(&mut buffer)).await.map_err(Problem::internal)?;
        }
    }
    pipe.write_all(&buffer).await.map_err(Problem::internal)
}

fn not_found(properties: &[&DavProp]) -> String {
    let element = |it: &&DavProp| match it.namespace.as_deref() {
        Some(namespace) => format!("<N:{} xmlns:N=\"{}\"/>", it.name, escape(namespace)),
        None => format!("<{}/>", it.name),
    };
    let names: String = properties.iter().map(element).collect();
    format!("<D:propstat><D:prop>{names}</D:prop><D:status>HTTP/1.1 404 Not Found</D:status></D:propstat>")
}

pub(super) async fn patch_properties(target: Target, body: RequestBody) -> Result<Response, Problem> {
    let entry = target.existing()?.clone();
    target.condition().await?;
    target.check_locks(&target.path, Change::Edit).await?;
    let Document { bytes, root, memory: _memory } = Document::read(&target, body).await?;
    let root = root.ok_or_else(|| Problem::invalid("PROPPATCH needs a body"))?;
    let backend = Backend::new(target, Known::default());
    let (parts, statuses) = backend.run(&[], bytes).await?.into_parts();
    let statuses = axum::body::to_bytes(Body::new(statuses), usize::MAX).await.map_err(Problem::internal)?;
    let mut edit = take(&mut backend.0.state.lock().edit);
    // The library accepts the properties of Windows without passing them on, unless another property has failed.
    let has_failed = String::from_utf8_lossy(&statuses).contains("<D:status>HTTP/1.1 4");
    let time = dead_properties::windows_time(&root).filter(|_| !has_failed);
    edit.extend(time.into_iter().flat_map(metadata::time_entries).map(|(key, value)| (key, Some(value))));
    if !edit.is_empty() {
        dead_properties::store(&backend.0.target.caller, &entry, edit).await?;
    }
    Ok(Response::from_parts(parts, Body::from(statuses)))
}

pub(super) async fn lock(target: Target, body: RequestBody) -> Result<Response, Problem> {
    let Document { bytes, root, memory: _memory } = Document::read(&target, body).await?;
    if root.is_none() {
        return refresh(target).await;
    }
    let depth = match target.depth()? {
        Some(Depth::Zero) => "0",
        Some(Depth::One) => return Err(Problem::invalid("the depth of a lock must be 0 or infinity")),
        Some(Depth::Infinity) | None => "infinity",
    };
    target.condition().await?;
    if target.entry.is_none() {
        target.check_creation(&target.path).await?;
    }
    let backend = Backend::new(target, Known::default());
    let mut response = backend.run(&[("depth", depth)], bytes).await?.map(Body::new);
    let (Target { caller, path, entry, .. }, taken) = (&backend.0.target, backend.0.state.lock().taken.take());
    if let Some(lock) = taken.filter(|_| entry.is_none()) {
        let options = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
        match caller.objects().put(Vec::new().into(), path, options).await {
            Ok(_) => *response.status_mut() = StatusCode::CREATED,
            Err(error) if error.error_code() == ErrorCode::Exists => {}
            Err(error) => {
                lock.register(caller, Step::End).await?;
                return Err(error.into());
            }
        }
    }
    Ok(response)
}

async fn refresh(target: Target) -> Result<Response, Problem> {
    let locks = locks::find(&target.caller, &target.path, false).await?;
    let Some(token) = locks.iter().find(|lock| target.holds(lock)).map(locks::Lock::token) else {
        let detail = "a LOCK without a body needs the token of one of your locks in the If header";
        return Err(Problem::new(StatusCode::PRECONDITION_FAILED, ErrorCode::Precondition, detail));
    };
    let backend = Backend::new(target, Known { locks, ..Known::default() });
    Ok(backend.run(&[("if", &format!("(<{token}>)"))], Vec::new()).await?.map(Body::new))
}

pub(super) async fn unlock(target: Target) -> Result<Response, Problem> {
    let locks = locks::find(&target.caller, &target.path, false).await?;
    let backend = Backend::new(target, Known { locks, ..Known::default() });
    match backend.run(&[], Vec::new()).await {
        Err(problem) if problem.status == StatusCode::CONFLICT => {
            Err(Problem { detail: format!("no lock on {} has this token", backend.0.target.path), ..problem })
        }
        outcome => Ok(outcome?.map(Body::new)),
    }
}
