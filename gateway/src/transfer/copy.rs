//! Copies and moves files and trees. Within a bucket, and out of its snapshots, no data moves. Between buckets it
//! streams through the gateway.
//!
//! Invariants: the plan is complete before the first change, so a conflict or a missing right changes nothing. A move
//! between buckets deletes only the versions that it copied, and only after all copies have succeeded (P1). The work
//! outlives its request, because a proxy's timeout must not interrupt it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::http::StatusCode;
use client::access::Rights;
use client::copy::{Copied, CopyOptions};
use client::names::{DeleteOptions, Entry, EntryKind};
use client::snapshots::live_bucket;
use client::upload::Condition;
use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use common::task;
use common::units::ByteCount;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::ErrorCode;
use proto::metadata::recorded_mtime_nanos;
use tokio::sync::Semaphore;

use super::tree::{Tree, Walk};
use super::upload;
use crate::auth::Caller;
use crate::memory::Reservation;
use crate::problem::Problem;

const STEPS_AT_ONCE: usize = 16;
/// The memory that the concurrent streams of one request share, unless its largest file needs more.
const STREAMS_MIB: u64 = 16;
/// How much the largest file may grow while the copy is planned.
const GROWTH_BYTES_MAX: u64 = 1 << 20;

/// The result of a copy. The counts include the files that already had a copy.
#[derive(Clone, Default)]
pub(crate) struct Summary {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    /// The new version, if the source is a file. Its path can differ from the requested one if the name is an alias.
    pub(crate) file: Option<Copied>,
    deleted_files: u64,
}

/// Copies the file or directory `from` as `to`. With `replace`, a file replaces a file, and a directory is merged into
/// a directory. Otherwise `to` must not exist.
pub(crate) async fn copy(
    caller: &Caller,
    from: &RemotePath,
    to: &RemotePath,
    replace: bool,
) -> Result<Summary, Problem> {
    let job = Box::pin(Job::plan(caller, caller.stat(from).await?, to, replace)).await?;
    task::spawn(job.run(false)).await.map_err(Problem::internal)?
}

/// Renames `from` to `to`. Between buckets, copies it as [`copy`] does, and then deletes it.
pub(crate) async fn move_to(
    caller: &Caller,
    from: &RemotePath,
    to: &RemotePath,
    replace: bool,
) -> Result<Entry, Problem> {
    if from.bucket() == to.bucket() {
        return Ok(caller.rename(from, to, replace).await?);
    }
    if from.components().count() < 2 {
        return Err(Problem::new(StatusCode::BAD_REQUEST, ErrorCode::Bucket, "buckets cannot be moved"));
    }
    let mut moved = caller.stat(from).await?;
    require(caller, from, Rights::DELETE, "delete").await?;
    let job = Box::pin(Job::plan(caller, moved.clone(), to, replace)).await?;
    let summary = task::spawn(job.run(true)).await.map_err(Problem::internal)??;
    moved.path = to.clone();
    if let (Some(copy), EntryKind::File { version, clusters, .. }) = (summary.file, &mut moved.kind) {
        (moved.path, *version, *clusters) = (copy.path, copy.version, Vec::new());
    }
    // The caller may lack the right to stat the target.
    Ok(caller.stat(&moved.path).await.unwrap_or(moved))
}

/// Refuses a move of `from` to another bucket if a directory would lose its quota. A reply cannot carry a warning.
pub(crate) async fn check_quotas_follow(caller: &Caller, from: &RemotePath, to: &RemotePath) -> Result<(), Problem> {
    if from.bucket() == to.bucket() || from.components().count() < 2 {
        return Ok(());
    }
    for quota in Box::pin(caller.quotas().list_moved(from, to)).await? {
        let parent = quota.path.parse::<RemotePath>()?.parent().unwrap_or_else(RemotePath::root);
        if !caller.grants().explain_rights(&parent, None).await?.rights.contains(Rights::MANAGE) {
            let detail = format!("{} would lose its quota: setting it needs the right manage at {parent}", quota.path);
            let problem = Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, detail);
            return Err(problem.hint("to move the files without the quota, copy them and then delete them"));
        }
    }
    Ok(())
}

/// Fails as the supernodes would, and returns whether the caller may stat `path`.
async fn require(caller: &Caller, path: &RemotePath, right: Rights, verb: &str) -> Result<bool, Problem> {
    let own = caller.grants().explain_rights(path, None).await?.rights;
    match (own.contains(right), own.contains(Rights::LIST) || own.contains(Rights::READ)) {
        (true, may_stat) => Ok(may_stat),
        (_, true) => Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, format!("you may not {verb} {path}"))),
        (_, false) => Err(Problem::not_found(format!("{path} does not exist, or you may not {verb} it"))),
    }
}

fn into_itself(from: &RemotePath) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, ErrorCode::IntoItself, format!("{from} cannot be copied into itself"))
}

/// How an entry reaches its target, in order of execution.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// The target is up to date, or is a directory that the copy of its content creates.
    Skip,
    MakeDirectory,
    /// The supernodes copy the file.
    Share,
    Stream,
    /// The file would take the name of a directory if it were copied earlier.
    CopyLast,
}

struct Item {
    from: RemotePath,
    step: Step,
    /// `None` for a directory.
    version: Option<VersionId>,
    size: u64,
    /// False for directories and their markers.
    is_counted: bool,
    /// Nothing was found at the target.
    is_new: bool,
    /// Empty for a file.
    metadata: BTreeMap<String, String>,
}

impl Item {
    /// The items of one stage run together. A directory precedes its subdirectories, which would otherwise create it
    /// without its attributes (P9).
    fn stage(&self) -> (Step, usize) {
        (self.step, if self.step == Step::MakeDirectory { self.from.components().count() } else { 0 })
    }
}

struct Job {
    caller: Caller,
    from: RemotePath,
    to: RemotePath,
    items: Vec<Item>,
    options: CopyOptions,
    /// One permit per MiB.
    streams: Semaphore,
    done: Mutex<Summary>,
    _memory: Reservation,
}

impl Job {
    async fn plan(caller: &Caller, source: Entry, to: &RemotePath, replace: bool) -> Result<Self, Problem> {
        let (from, to) = (source.path.clone(), to.clone());
        if from.contains(&to) {
            return Err(into_itself(&from));
        }
        require(caller, &from, Rights::READ, "read").await?;
        let exists = require(caller, &to, Rights::WRITE, "write").await? && caller.find(&to).await?.is_some();
        if exists && !replace {
            return Err(Problem::new(StatusCode::CONFLICT, ErrorCode::Exists, format!("{to} already exists")));
        }
        let tree = Tree { caller: caller.clone(), roots: vec![source], with_markers: true };
        let extent = tree.measure().await?;
        let mut options = CopyOptions::default();
        options.condition = if replace { Condition::Any } else { Condition::Absent };
        let file_bytes_max = extent.largest_file_bytes + GROWTH_BYTES_MAX;
        let mut streams_mib = 0;
        if live_bucket(&from) != to.bucket() {
            let largest = stream_mib(caller, &mut options, file_bytes_max);
            streams_mib = largest.max(STREAMS_MIB).min(largest * extent.files);
        }
        let _memory = caller.reserve(extent.list_bytes + (streams_mib << 20)).await?;
        let (streams, done) = (Semaphore::new(streams_mib as usize), Mutex::default());
        let mut job = Self { caller: caller.clone(), from, to, items: Vec::new(), options, streams, done, _memory };
        job.items = job.list(tree.walk(extent.list_bytes), exists, file_bytes_max).await?;
        job.items.sort_by_key(Item::stage);
        Ok(job)
    }

    async fn list(&self, mut walk: Walk<'_>, may_exist: bool, file_bytes_max: u64) -> Result<Vec<Item>, Problem> {
        let (mut items, mut checks, mut next) = (Vec::new(), FuturesUnordered::new(), walk.next().await?);
        loop {
            while checks.len() < STEPS_AT_ONCE
                && let Some(entry) = next.take()
            {
                if entry.size().get() > file_bytes_max {
                    return Err(Problem::busy("the directory grew too much during the request"));
                }
                next = walk.next().await?;
                let has_content = next.as_ref().is_some_and(|next| entry.path.contains(&next.path));
                checks.push(self.check(entry, has_content, may_exist));
            }
            let Some(item) = checks.next().await else { return Ok(items) };
            items.push(item?);
        }
    }

    /// Compares `source` with its target.
    async fn check(&self, source: Entry, has_content: bool, may_exist: bool) -> Result<Item, Problem> {
        let (to, is_file) = (self.target_of(&source.path)?, source.is_file());
        if self.from.contains(&to) {
            return Err(into_itself(&self.from));
        }
        source.require_content()?;
        let there = if may_exist { self.caller.find(&to).await? } else { None };
        let conflict = |code, kind| Err(Problem::new(StatusCode::CONFLICT, code, format!("{to} is a {kind}")));
        let depth = to.components().count();
        let is_new = there.is_none();
        let step = match there {
            Some(there) if is_file && !there.is_file() => return conflict(ErrorCode::IsADirectory, "directory"),
            Some(there) if !is_file && there.is_file() => return conflict(ErrorCode::NotADirectory, "file"),
            None if depth < 2 => return Err(Problem::not_found(format!("there is no bucket {to}"))),
            _ if !is_file && (depth < 2 || (has_content && source.metadata.is_empty())) => Step::Skip,
            _ if !is_file => Step::MakeDirectory,
            // A bucket has no marker.
            _ if source.is_marker() && depth == 2 => Step::Skip,
            // With equal digests, the comparison reads no content.
            Some(there)
                if there.digest() == source.digest() && self.caller.files().is_copy_of(&there, &source).await? =>
            {
                Step::Skip
            }
            _ if source.may_collide() => Step::CopyLast,
            _ if live_bucket(&source.path) == to.bucket() => Step::Share,
            _ => Step::Stream,
        };
        let (version, size, is_counted) = (source.version(), source.size().get(), is_file && !source.is_marker());
        let metadata = if is_file { BTreeMap::new() } else { source.metadata };
        Ok(Item { from: source.path, step, version, size, is_counted, is_new, metadata })
    }

    fn target_of(&self, source: &RemotePath) -> Result<RemotePath, Problem> {
        Ok(format!("{}{}", self.to, source.as_str().strip_prefix(self.from.as_str()).unwrap_or_default()).parse()?)
    }

    async fn run(mut self, deletes_source: bool) -> Result<Summary, Problem> {
        let total = self.items.iter().filter(|item| item.is_counted).count();
        for items in self.items.chunk_by(|one, other| one.stage() == other.stage()) {
            let (batch, at_once) = match items.first().map(|item| item.step) {
                Some(Step::Share) => (ITEMS_PER_REQUEST_MAX, 4),
                Some(Step::CopyLast) => (1, 1),
                _ => (1, STEPS_AT_ONCE),
            };
            if let Err(mut problem) = self.run_batches(items.chunks(batch), at_once, false).await {
                if let files @ 1.. = self.done.lock().files {
                    problem.detail = format!("copied {files} of {total} files and deleted none: {}", problem.detail);
                    problem.hint = "to copy the rest, repeat the request with `replace`".to_owned();
                }
                return Err(problem);
            }
        }
        self.store_directory_times().await;
        if deletes_source {
            if self.items.iter().any(|item| item.version.is_none()) {
                Box::pin(self.caller.quotas().adopt_tree(&self.from, &self.to)).await?;
            }
            // Files come first, and then the directories, from the deepest.
            let rank = |item: &Item| item.version.is_none().then(|| Reverse(item.from.components().count()));
            self.items.sort_by_key(rank);
            for items in self.items.chunk_by(|one, other| rank(one) == rank(other)) {
                if let Err(mut problem) = self.run_batches(items.chunks(1), ITEMS_PER_REQUEST_MAX, true).await {
                    let (deleted, cause) = (self.done.lock().deleted_files, problem.detail);
                    problem.detail = format!("copied all {total} files and deleted {deleted} of them: {cause}");
                    return Err(problem.hint("to move the rest, repeat the request with `replace`"));
                }
            }
        }
        Ok(self.done.into_inner())
    }

    /// Copying their content has changed the times of the new directories. The copy is complete even if this fails.
    async fn store_directory_times(&self) {
        let mut running = FuturesUnordered::new();
        for item in self.items.iter().filter(|item| item.step == Step::MakeDirectory && item.is_new) {
            let nanos = recorded_mtime_nanos(&item.metadata);
            let Some((nanos, to)) = nanos.zip(self.target_of(&item.from).ok()) else { continue };
            running.push(async move { self.caller.files().set_directory_time(&to, nanos).await.ok() });
            if running.len() >= STEPS_AT_ONCE {
                running.next().await;
            }
        }
        while running.next().await.is_some() {}
    }

    /// After a failure, finishes the batches in progress, so that the counts are exact.
    async fn run_batches(
        &self,
        mut batches: std::slice::Chunks<'_, Item>,
        at_once: usize,
        deletes: bool,
    ) -> Result<(), Problem> {
        let (mut running, mut outcome) = (FuturesUnordered::new(), Ok(()));
        loop {
            while outcome.is_ok()
                && running.len() < at_once
                && let Some(batch) = batches.next()
            {
                running.push(self.run_batch(batch, deletes));
            }
            let Some(result) = running.next().await else { return outcome };
            outcome = outcome.and(result);
        }
    }

    async fn run_batch(&self, batch: &[Item], deletes: bool) -> Result<(), Problem> {
        match batch {
            [item] if deletes => self.delete(item).await,
            [item] if item.step != Step::Share => self.copy_one(item).await,
            _ => self.share(batch).await,
        }
    }

    async fn share(&self, batch: &[Item]) -> Result<(), Problem> {
        let mut pairs = Vec::new();
        for item in batch {
            pairs.push((item.from.clone(), self.target_of(&item.from)?));
        }
        let results = self.caller.files().copy_within_bucket(&pairs, &self.options).await?;
        let mut outcome = Ok(());
        for (item, result) in batch.iter().zip(results) {
            outcome = outcome.and(result.map(|copied| self.count(item, Some(copied))));
        }
        Ok(outcome?)
    }

    async fn copy_one(&self, item: &Item) -> Result<(), Problem> {
        let (to, mut options) = (self.target_of(&item.from)?, self.options.clone());
        match item.step {
            Step::Skip => self.count(item, None),
            Step::MakeDirectory => drop(self.caller.files().ensure_directory(&to, item.metadata.clone()).await?),
            Step::Share | Step::Stream | Step::CopyLast => {
                let streams = live_bucket(&item.from) != to.bucket();
                let mib = if streams { stream_mib(&self.caller, &mut options, item.size) } else { 0 };
                let _permit = self.streams.acquire_many(mib as u32).await.map_err(Problem::internal)?;
                let mut of_listed = options.clone();
                of_listed.version = item.version;
                let copied = match self.caller.files().copy(&item.from, &to, of_listed).await {
                    // An append may have superseded the listed version.
                    Err(error) if error.kind() == Kind::NotFound => {
                        self.caller.files().copy(&item.from, &to, options).await
                    }
                    copied => copied,
                };
                self.count(item, Some(copied?));
            }
        }
        Ok(())
    }

    fn count(&self, item: &Item, copied: Option<Copied>) {
        let mut done = self.done.lock();
        done.files += u64::from(item.is_counted);
        done.bytes += copied.as_ref().map_or(item.size, |copied| copied.size.get());
        if item.from == self.from {
            done.file = copied;
        }
    }

    /// A directory that has received new content stays.
    async fn delete(&self, item: &Item) -> Result<(), Problem> {
        let options = DeleteOptions { if_version: item.version, ..DeleteOptions::default() };
        match self.caller.delete(&item.from, options).await {
            Err(error) if error.kind() != Kind::NotFound => return Err(error.into()),
            _ => self.done.lock().deleted_files += u64::from(item.is_counted),
        }
        Ok(())
    }
}

/// Chooses the chunk size for a stream of `size` bytes, and returns the memory that the stream needs.
fn stream_mib(caller: &Caller, options: &mut CopyOptions, size: u64) -> u64 {
    let chunk_bytes = upload::chunk_bytes(size, caller.exchange.memory().share_bytes() / 4);
    options.chunk_size_max = Some(ByteCount::new(chunk_bytes));
    (3 * size.min(chunk_bytes) + size.min(1 << 20)).div_ceil(1 << 20).max(1)
}
