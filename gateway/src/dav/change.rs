//! PUT, MKCOL, DELETE, COPY and MOVE.
//!
//! Invariant: a destination is removed only after its replacement is complete. A file replaces a file in one step.
//! Every other replacement is first assembled in a directory next to the destination.

use std::collections::BTreeMap;

use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use client::access::Rights;
use client::names::{DeleteOptions, Entry, EntryKind};
use client::upload::Condition;
use common::path::RemotePath;
use futures::FutureExt;
use proto::access_rule::stored;
use proto::error::ErrorCode;
use proto::metadata::CONTENT_TYPE;
use proto::mounts::v1::{SetAttributes, Step};
use proto::objects::Purpose;
use proto::objects::v1::GetObjectRequest;

use super::locks::Lock;
use super::target::{self, Change, Depth, Target};
use super::{dead_properties, metadata, url};
use crate::auth::Caller;
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;
use crate::request_body::RequestBody;
use crate::transfer::{conditions, copy, upload};

const RECURSIVE: DeleteOptions = DeleteOptions { recursive: true, permanent: false, if_version: None };

fn status_after(replaced: Option<&Entry>) -> StatusCode {
    if replaced.is_some() { StatusCode::NO_CONTENT } else { StatusCode::CREATED }
}

/// WebDAV reports a missing ancestor, such as the bucket, with 409.
fn map_missing_parent(problem: Problem) -> Problem {
    if problem.status == StatusCode::NOT_FOUND { Problem { status: StatusCode::CONFLICT, ..problem } } else { problem }
}

pub(super) async fn put(target: &Target, mut body: RequestBody) -> Result<Response, Problem> {
    let Target { caller, path, entry, request, .. } = target;
    match entry {
        Some(entry) if !entry.is_file() => return Err(target::not_allowed(format!("{path} is a directory"))),
        Some(_) => drop(target.check_locks(path, Change::Edit).await?),
        None => target.check_creation(path).await?,
    }
    // Finder sends a chunked body, and its length in this header.
    if let Some(length) = target.header("x-expected-entity-length")?.filter(|_| body.length.is_none()) {
        body.expect_length(length.parse().map_err(|_| Problem::invalid("X-Expected-Entity-Length is not a number"))?)?;
    }
    let time = target.header("x-oc-mtime")?.and_then(proto::metadata::parse_seconds);
    let mut kept = entry.as_ref().map(dead_properties::stored).unwrap_or_default();
    let purpose = entry.as_ref().map(|entry| {
        // The request may replace the content type. The file keeps all other entries.
        let mut seen = kept.clone();
        seen.extend(entry.metadata.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE.to_owned(), value.clone())));
        Box::new(Purpose::update_from(seen))
    });
    kept.extend(time.into_iter().flat_map(metadata::time_entries));
    let condition = target.condition().await?;
    let storing = upload::put_with_metadata(caller, path, condition, &request.headers, kept, purpose, body);
    let stored = storing.boxed().await.map_err(conditions::map_precondition_error).map_err(map_missing_parent);
    if let Some(entry) = entry
        && stored.as_ref().is_err_and(|problem| problem.status != StatusCode::PRECONDITION_FAILED)
    {
        mark_if_empty(caller, entry).boxed().await;
    }
    let receipt = stored?;
    let tag = [(header::ETAG, conditions::etag_text(receipt.version, receipt.digest))];
    Ok((status_after(entry.as_ref()), tag, time.map(|_| [("x-oc-mtime", "accepted")]), ()).into_response())
}

/// Clients create an empty file before they send its content. After a failed PUT, that file must replace no other.
async fn mark_if_empty(caller: &Caller, entry: &Entry) {
    if let EntryKind::File { size, digest, .. } = &entry.kind
        && size.get() == 0
    {
        let mark = SetAttributes { incomplete_digest: digest.bytes().to_vec().into(), ..SetAttributes::default() };
        // The client learns of the failure of its PUT in any case.
        let _ = dead_properties::set_attributes(caller, entry, mark).await;
    }
}

pub(super) async fn make_collection(target: &Target, mut body: RequestBody) -> Result<Response, Problem> {
    if body.has_more().await? {
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::MediaType, "MKCOL takes no body"));
    }
    if target.entry.is_some() {
        return Err(target::not_allowed(format!("{} exists already", target.path)));
    }
    target.check_creation(&target.path).await?;
    target.caller.make_directory(&target.path, BTreeMap::new()).await.map_err(|it| map_missing_parent(it.into()))?;
    Ok(StatusCode::CREATED.into_response())
}

pub(super) async fn delete(target: &Target) -> Result<Response, Problem> {
    let Target { caller, path, entry, .. } = target;
    target::refuse_bucket(path)?;
    if entry.as_ref().is_some_and(|it| !it.is_file()) && target.depth()?.is_some_and(|it| it != Depth::Infinity) {
        return Err(Problem::invalid("DELETE of a directory needs the depth infinity"));
    }
    let locks = target.check_locks(path, Change::Remove).await?;
    let if_version = if let Condition::Version(version) = target.condition().await? { Some(version) } else { None };
    let deleted = caller.delete(path, DeleteOptions { if_version, ..RECURSIVE }).await;
    deleted.map_err(|error| conditions::map_precondition_error(error.into()))?;
    release(caller, locks).await;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Ends the locks of a path that is gone. A lock that remains expires.
async fn release(caller: &Caller, locks: Vec<Lock>) {
    for lock in locks {
        let _ = lock.register(caller, Step::End).await;
    }
}

fn destination(target: &Target) -> Result<RemotePath, Problem> {
    let text = target.header("destination")?.ok_or_else(|| Problem::invalid("the Destination header is missing"))?;
    // A proxy may change the scheme and the port.
    let host = |authority: &str| Some(authority.parse::<Uri>().ok()?.host()?.to_ascii_lowercase());
    let own = [target.header("host")?.and_then(host), host(&target.caller.exchange.gateway.url)];
    let is_here = url::split(text).0.is_none_or(|authority| own.contains(&host(authority)));
    url::parse(text)?.filter(|_| is_here).ok_or_else(|| {
        Problem::new(StatusCode::BAD_GATEWAY, ErrorCode::Path, "the destination is not below /dav/ of this server")
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Copy,
    /// Copies a directory without its content.
    CopyEmpty,
    Move,
}

pub(super) async fn copy_or_move(target: Target) -> Result<Response, Problem> {
    let (source, to) = (target.existing()?.clone(), destination(&target)?);
    let verb = match (target.request.method == "MOVE", target.depth()?.filter(|_| !source.is_file())) {
        (true, None | Some(Depth::Infinity)) => Verb::Move,
        (false, None | Some(Depth::Infinity)) => Verb::Copy,
        (false, Some(Depth::Zero)) => Verb::CopyEmpty,
        _ => return Err(Problem::invalid("the depth must be infinity, or 0 for COPY")),
    };
    let overwrites = match target.header("overwrite")? {
        None | Some("T" | "t") => true,
        Some("F" | "f") => false,
        Some(_) => return Err(Problem::invalid("the Overwrite header must be T or F")),
    };
    if source.path.contains(&to) || to.contains(&source.path) {
        let detail = "the source and the destination are the same, or one contains the other";
        return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::IntoItself, detail));
    }
    refuse_snapshot(&target.caller, to.bucket()).await?;
    target::refuse_bucket(&to)?;
    target.condition().await?;
    let mut locks = Vec::new();
    if verb == Verb::Move {
        target::refuse_bucket(&source.path)?;
        locks = target.check_locks(&source.path, Change::Remove).await?;
    }
    let old = target.caller.find(&to).await?;
    match old {
        None => target.check_creation(&to).await?,
        // The lock of the destination itself stays, and protects the new content.
        Some(_) if overwrites => {
            locks.extend(target.check_locks(&to, Change::Replace).await?.into_iter().filter(|lock| lock.path != to));
        }
        Some(_) => {
            return Err(Problem::new(
                StatusCode::PRECONDITION_FAILED,
                ErrorCode::Exists,
                format!("{to} exists already"),
            ));
        }
    }
    let (status, transfer) = (status_after(old.as_ref()), Transfer { caller: target.caller, verb, source });
    // The task outlives the request, so that a disconnect cannot leave a replacement half done.
    let running = async move {
        transfer.run(&to, old, overwrites).await.map_err(conditions::map_precondition_error)?;
        release(&transfer.caller, locks).await;
        Ok::<_, Problem>(status.into_response())
    };
    tokio::spawn(running.boxed()).await.map_err(Problem::internal)?
}

struct Transfer {
    caller: Caller,
    verb: Verb,
    source: Entry,
}

impl Transfer {
    async fn run(&self, to: &RemotePath, old: Option<Entry>, overwrites: bool) -> Result<(), Problem> {
        if self.verb == Verb::Move && !self.source.is_file() {
            copy::check_quotas_follow(&self.caller, &self.source.path, to).boxed().await?;
        }
        // A move between buckets can still fail after its copy.
        let is_one_step =
            self.source.is_file() && (self.verb != Verb::Move || self.source.path.bucket() == to.bucket());
        match old {
            Some(old) if !(is_one_step && old.is_file()) => self.replace(&old).boxed().await,
            _ => self.send(to, overwrites && self.source.is_file()).await,
        }
    }

    async fn send(&self, to: &RemotePath, replaces: bool) -> Result<(), Problem> {
        let Self { caller, verb, source } = self;
        match verb {
            Verb::Copy => copy::copy(caller, &source.path, to, replaces).boxed().await.map(drop),
            Verb::CopyEmpty => Ok(caller.files().ensure_directory(to, source.metadata.clone()).await.map(drop)?),
            Verb::Move => copy::move_to(caller, &source.path, to, replaces).boxed().await.map(drop),
        }
    }

    /// Gives the directory that has replaced `old` the attributes of `old`, and removes those of its source.
    async fn keep_attributes(&self, old: &Entry) -> Result<(), Problem> {
        let new = self.caller.stat(&old.path).await?;
        let kept = stored::of_replaced_directory(&old.metadata, &self.source.metadata);
        let mut edit: dead_properties::Edit = new.metadata.keys().map(|key| (key.clone(), None)).collect();
        edit.extend(kept.into_iter().map(|(key, value)| (key, Some(value))));
        dead_properties::store(&self.caller, &new, edit).await
    }

    async fn replace(&self, old: &Entry) -> Result<(), Problem> {
        let (caller, parent) = (&self.caller, old.path.parent().unwrap_or_else(RemotePath::root));
        if !caller.grants().explain_rights(&parent, None).await?.rights.contains(Rights::ALL.without(Rights::MANAGE)) {
            let detail = format!("replacing {} needs the rights list, read, write and delete at {parent}", old.path);
            return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, detail));
        }
        if self.source.is_file() && !old.is_file() {
            // Refuses an incomplete file now. The supernodes would accept its rename, once the directory is deleted.
            let path = self.source.path.to_string();
            caller.objects().get(GetObjectRequest { path, for_copy: true, ..GetObjectRequest::default() }).await?;
        }
        let staging = parent.join(&format!(".dbfs-{:016x}", caller.exchange.gateway.seams.random.number()))?;
        let staged = staging.join(old.path.name().unwrap_or_default())?;
        let replacing = async {
            self.send(&staged, false).await?;
            if !(old.is_file() && self.source.is_file()) {
                caller.delete(&old.path, RECURSIVE).await?;
            }
            caller.rename(&staged, &old.path, true).await?;
            if !old.is_file() && !self.source.is_file() {
                self.keep_attributes(old).boxed().await?;
            }
            Ok::<_, Problem>(())
        };
        let mut outcome = replacing.boxed().await;
        if let Err(problem) = &mut outcome
            && self.verb == Verb::Move
            && let Err(stuck) = copy::move_to(caller, &staged, &self.source.path, true).boxed().await
            && stuck.status != StatusCode::NOT_FOUND
        {
            problem.hint = format!("the moved files are in {staging}");
        }
        // After a move, the directory may hold the only copy.
        let options = DeleteOptions { recursive: self.verb != Verb::Move, permanent: true, if_version: None };
        let _ = caller.delete(&staging, options).await;
        outcome
    }
}
