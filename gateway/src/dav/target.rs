//! The resource that a request names, and the checks that precede a change of it.
//!
//! Locks are checked when a request begins. They bind WebDAV clients, and exclude the locks of mounts, but the
//! supernodes do not refuse a write because of them.

use axum::http::StatusCode;
use axum::http::request::Parts;
use client::names::Entry;
use client::upload::Condition;
use common::path::RemotePath;
use proto::error::ErrorCode;

use super::if_header::{self, List, State};
use super::locks::{self, Lock};
use super::{metadata, url};
use crate::auth::Caller;
use crate::problem::Problem;
use crate::transfer::conditions;

pub(super) struct Target {
    pub(super) caller: Caller,
    pub(super) request: Parts,
    pub(super) path: RemotePath,
    /// `None` if nothing is at the path, or if the caller may not see it.
    pub(super) entry: Option<Entry>,
    lists: Vec<List>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Zero,
    One,
    Infinity,
}

/// The extent of a change, which decides the locks that apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// Changes the content or the properties of an entry.
    Edit,
    /// Adds a name to a directory.
    Create,
    /// Replaces an entry and everything below it.
    Replace,
    /// Removes a name from a directory, and everything below it.
    Remove,
}

impl Target {
    /// Fails with 412 if the If header is false.
    pub(super) async fn find(caller: Caller, request: Parts) -> Result<Self, Problem> {
        let path = url::parse(request.uri.path())?.ok_or_else(|| Problem::not_found("there is no such route"))?;
        let mut target = Self { entry: caller.find(&path).await?, caller, request, path, lists: Vec::new() };
        if let Some(text) = target.header("if")? {
            let malformed = format!("the If header is malformed, or has more than {} lists", if_header::LISTS_MAX);
            target.lists = if_header::parse(text).ok_or_else(|| Problem::invalid(malformed))?;
            Box::pin(target.evaluate_lists()).await?;
        }
        Ok(target)
    }

    async fn evaluate_lists(&self) -> Result<(), Problem> {
        for list in &self.lists {
            let path = list.resource.as_deref().map_or_else(|| Ok(Some(self.path.clone())), url::parse)?;
            let (mut tag, mut locks) = (None, Vec::new());
            if let Some(path) = &path {
                let entry = if *path == self.path { self.entry.clone() } else { self.caller.find(path).await? };
                tag = entry.as_ref().and_then(metadata::etag);
                locks = locks::find(&self.caller, path, false).await?;
            }
            let holds = |state: &State| match state {
                State::Token(token) => locks.iter().any(|lock| lock.token() == *token),
                State::ETag(wanted) => tag.as_ref() == Some(wanted),
            };
            if list.conditions.iter().all(|condition| holds(&condition.state) != condition.is_negated) {
                return Ok(());
            }
        }
        Err(conditions::precondition_failed())
    }

    pub(super) fn header(&self, name: &str) -> Result<Option<&str>, Problem> {
        let text = self.request.headers.get(name).map(|value| str::from_utf8(value.as_bytes()).map(str::trim));
        text.transpose().map_err(|_| Problem::invalid(format!("the header {name} is not UTF-8")))
    }

    pub(super) fn depth(&self) -> Result<Option<Depth>, Problem> {
        match self.header("depth")? {
            None => Ok(None),
            Some("0") => Ok(Some(Depth::Zero)),
            Some("1") => Ok(Some(Depth::One)),
            Some(text) if text.eq_ignore_ascii_case("infinity") => Ok(Some(Depth::Infinity)),
            Some(_) => Err(Problem::invalid("the Depth header must be 0, 1 or infinity")),
        }
    }

    pub(super) fn existing(&self) -> Result<&Entry, Problem> {
        self.entry.as_ref().ok_or_else(|| Problem::not_found(format!("there is nothing at {}", self.path)))
    }

    fn states(&self) -> impl Iterator<Item = &State> {
        self.lists.iter().flat_map(|list| &list.conditions).map(|condition| &condition.state)
    }

    /// The condition under which the supernodes may change the target: If-Match and its relatives, or else the version
    /// whose ETag the If header was compared with.
    pub(super) async fn condition(&self) -> Result<Condition, Problem> {
        let version = self.entry.as_ref().and_then(Entry::version);
        if self.entry.is_some() && version.is_none() && self.header("if-match")? == Some("*") {
            return Ok(Condition::Any);
        }
        let condition = conditions::for_write(&self.caller, &self.path, &self.request.headers).await?;
        let compared = version.filter(|_| self.states().any(|state| matches!(state, State::ETag(_))));
        if let Some(entry) = self.entry.as_ref().filter(|_| condition == Condition::Absent) {
            entry.require_content()?;
            return Err(conditions::precondition_failed());
        }
        Ok(match (condition, compared) {
            (Condition::Any, Some(version)) => Condition::Version(version),
            _ => condition,
        })
    }

    /// Whether `lock` is the caller's, and the request has its token.
    pub(super) fn holds(&self, lock: &Lock) -> bool {
        let token = State::Token(lock.token());
        lock.user == self.caller.user.name && self.states().any(|state| *state == token)
    }

    /// Fails with 423 unless the request holds the locks that `change` at `path` needs. Of several shared locks, one is
    /// enough. Returns the held locks that end if the path is removed.
    pub(super) async fn check_locks(&self, path: &RemotePath, change: Change) -> Result<Vec<Lock>, Problem> {
        let mut locks = locks::find(&self.caller, path, matches!(change, Change::Replace | Change::Remove)).await?;
        if let Some(parent) = path.parent().filter(|_| matches!(change, Change::Create | Change::Remove)) {
            locks.extend(locks::find(&self.caller, &parent, false).await?);
        }
        let (mut held, others): (Vec<_>, Vec<_>) = locks.into_iter().partition(|lock| self.holds(lock));
        let is_shared = |other: &Lock| {
            let contested = if other.covers(path) { path } else { &other.path };
            held.iter().any(|own| own.covers(contested))
        };
        if let Some(other) = others.iter().find(|other| !is_shared(other)) {
            return Err(other.refusal());
        }
        held.retain(|lock| path.contains(&lock.path));
        Ok(held)
    }

    /// Checks that `path`, where nothing is, may be created. Fails with 409 if it has no parent.
    pub(super) async fn check_creation(&self, path: &RemotePath) -> Result<(), Problem> {
        refuse_bucket(path)?;
        let parent = path.parent().unwrap_or_else(RemotePath::root);
        let has_parent = match self.caller.find(&parent).await? {
            Some(entry) => !entry.is_file(),
            // A caller who may only write sees nothing of the bucket. The supernodes then decide.
            None => self.caller.find(&RemotePath::root().join(path.bucket().unwrap_or_default())?).await?.is_none(),
        };
        if !has_parent {
            let detail = format!("there is no directory {parent}");
            return Err(Problem::new(StatusCode::CONFLICT, ErrorCode::NotFound, detail).hint("create it with MKCOL"));
        }
        self.check_locks(path, Change::Create).await.map(drop)
    }
}

pub(super) fn refuse_bucket(path: &RemotePath) -> Result<(), Problem> {
    if path.components().count() > 1 {
        return Ok(());
    }
    let detail = "the top level holds only buckets, which WebDAV cannot create, move or delete";
    Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Bucket, detail).hint("use the console or `dbfs bucket`"))
}

pub(super) fn not_allowed(detail: impl ToString) -> Problem {
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::Method, detail)
}
