//! Plans the copies of `cp`, and of `mv` between buckets: expands directories, and compares each file with its target.
//!
//! Invariants: the plan is complete before the first copy starts, so a command never copies its own output, and a
//! conflict changes nothing. A target that equals its source is not written again, so a repeated command copies only
//! the remaining files. The lists are kept in spools, which spill to disk (P10).

use std::pin::pin;
use std::sync::Arc;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use proto::error::ErrorCode;
use proto::metadata::recorded_mtime_nanos;
use proto::names::v1 as wire;
use proto::quota_room::Amount;
use tokio::sync::Semaphore;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::BatchResult;
use crate::transfer::directory_order::{DirectoryOrder, Turn};
use crate::transfer::directory_times::DirectoryTimes;
use crate::transfer::forecast::Forecast;
use crate::transfer::growth::Growth;
use crate::transfer::parallel::{self, Job, TransferTotals};
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::{destination, rights};
use client::access::Rights;
use client::names::{Entry, ListOptions, Removal};
use client::snapshots::live_bucket;
use client::{Client, Progress};

/// The number of lookups, or of transfers, that run in parallel.
const FILES_AT_ONCE: usize = 16;
/// The most data that one streamed file is assumed to hold in memory, and the limit for all files together.
const FILE_MIB_MAX: u32 = 128;
const STREAMED_MIB_MAX: usize = 256;

/// How to treat a file that exists at a target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OverwritePolicy {
    /// Replaces the existing file, unless it equals the source.
    Replace,
    /// Refuses the whole command, unless the existing file equals the source.
    Refuse,
    /// Plans the copy despite the existing file. The servers decide whether to accept the copy.
    Ignore,
}

/// A file or directory with its target.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) source: Entry,
    pub(crate) to: RemotePath,
    /// The version at the target, if it has the content and the metadata of the source.
    pub(crate) same: Option<VersionId>,
}

impl Item {
    /// Whether the source stands for its directory in S3. Commands copy such a file, but do not print it.
    pub(crate) fn is_marker(&self) -> bool {
        self.source.is_marker()
    }
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(message, optional, tag = "1")]
    source: Option<wire::Entry>,
    #[prost(string, tag = "2")]
    to: String,
    #[prost(uint64, optional, tag = "3")]
    same: Option<u64>,
    /// False if the target is known not to exist, or if the caller may not look it up.
    #[prost(bool, tag = "4")]
    may_exist: bool,
    /// Whether this is a directory that is created implicitly when its content is copied.
    #[prost(bool, tag = "5")]
    is_implied: bool,
    /// Whether the copy replaces a file.
    #[prost(bool, tag = "6")]
    replaces: bool,
    /// Whether a directory is copied into an existing one.
    #[prost(bool, tag = "7")]
    merges: bool,
    /// The size of the file at the target, unless it equals the source.
    #[prost(uint64, optional, tag = "8")]
    existing_bytes: Option<u64>,
}

impl Record {
    fn item(&self) -> Result<Item, Failure> {
        let source = Entry::try_from(self.source.clone().unwrap_or_default())?;
        Ok(Item { source, to: self.to.parse()?, same: self.same.map(VersionId::new) })
    }
}

/// The checked copies of one command.
#[derive(Debug)]
pub(crate) struct CopyPlan {
    /// The files that the servers copy within a bucket.
    shared: Spool<Record>,
    /// The files that stream between buckets, and the directories to create.
    transfers: Spool<Record>,
    /// The files whose keys collide with a directory. They are copied last, or they would take the directory's name.
    colliding: Spool<Record>,
    expected: Arc<TransferTotals>,
    /// All source directories.
    directories: Spool<String>,
    order: DirectoryOrder,
    /// The fate of the replaced files.
    pub(crate) forecast: Forecast,
    /// The path whose quotas all targets count against.
    destination: RemotePath,
}

impl CopyPlan {
    /// Plans the copy of each source to its target. All targets are `destination` or lie directly inside it.
    pub(crate) async fn new(
        client: &Client,
        place: &SpoolStorage,
        roots: impl Iterator<Item = Result<(Entry, RemotePath), Failure>>,
        destination: &RemotePath,
        existing: OverwritePolicy,
    ) -> Result<Self, Failure> {
        let (listed, mut lookups) = (Spool::new(place), None);
        for root in roots {
            let (source, to) = root?;
            let may_exist = match lookups {
                Some(may_exist) => may_exist,
                None => *lookups.insert(check_destination(client, destination, &to).await?),
            };
            expand(client, source, &to, may_exist, &listed).await?;
        }
        let mut plan = Self {
            shared: Spool::new(place),
            transfers: Spool::new(place),
            colliding: Spool::new(place),
            expected: Arc::default(),
            directories: Spool::new(place),
            order: DirectoryOrder::default(),
            forecast: Forecast::default(),
            destination: destination.clone(),
        };
        let checks = futures::stream::iter(listed.reader()).map(|record| compare(client, record, existing));
        let mut checked = pin!(checks.buffered(FILES_AT_ONCE));
        let mut written = Removal::default();
        let mut first_replaced = None;
        while let Some(record) = checked.try_next().await? {
            let item = record.item()?;
            if item.source.is_file() && item.same.is_none() {
                let bytes = written.written_bytes.saturating_add(item.source.size().get());
                written = Removal::by_writing(written.written_files + 1, bytes);
            }
            if record.replaces {
                first_replaced.get_or_insert(item.to.clone());
            }
            plan.add(&record, item)?;
        }
        plan.expected.mark_complete();
        if let Some(path) = first_replaced {
            plan.forecast = Forecast::of(client, &path, written).await?;
        }
        Ok(plan)
    }

    /// For a dry run. Errors: `E_QUOTA`.
    pub(crate) async fn check_room(&self, client: &Client) -> Result<(), Failure> {
        let mut growth = Growth::of_writes(client, &self.destination).await?;
        for record in [&self.shared, &self.transfers, &self.colliding].into_iter().flat_map(Spool::reader) {
            let record = record?;
            let item = record.item()?;
            if item.source.is_file() && item.same.is_none() && !item.is_marker() {
                growth.add(&item.to, Amount::file(item.source.size().get()));
            }
            if let Some(bytes) = record.existing_bytes {
                growth.free(&item.to, Amount::file(bytes));
            }
        }
        growth.check(client).await
    }

    fn add(&self, record: &Record, item: Item) -> Result<(), Failure> {
        let Item { source, to, .. } = item;
        if !source.is_file() {
            self.directories.push(&source.path.to_string())?;
        } else if source.may_collide() {
            return self.colliding.push(record);
        } else if live_bucket(&source.path) == to.bucket() {
            return self.shared.push(record);
        }
        if record.is_implied {
            return Ok(());
        }
        self.expected.add(Some(source.size().get()));
        self.transfers.push(record)
    }

    /// The files that the servers copy within a bucket.
    pub(crate) fn server_side_copies(&self) -> impl Iterator<Item = Result<Item, Failure>> + use<> {
        self.shared.reader().map(|record| record?.item())
    }

    /// The files that stream between buckets, and the directories to create.
    pub(crate) fn transfers(&self) -> impl Iterator<Item = Result<Item, Failure>> + use<> {
        self.transfers.reader().map(|record| record?.item())
    }

    /// The files to copy one by one, after all others.
    pub(crate) fn colliding(&self) -> impl Iterator<Item = Result<Item, Failure>> + use<> {
        self.colliding.reader().map(|record| record?.item())
    }

    /// Fails if [`CopyPlan::run_transfers`] has not created the directory of the file `item`.
    pub(crate) async fn require_directory(&self, item: &Item) -> Result<(), Failure> {
        self.order.add(&item.to, false).wait().await
    }

    /// The number of all items.
    pub(crate) fn count(&self) -> u64 {
        self.shared.count() + self.transfers.count() + self.colliding.count()
    }

    /// All source directories.
    pub(crate) fn directories(&self) -> impl Iterator<Item = Result<String, Failure>> + use<> {
        self.directories.reader()
    }

    /// Gives the new directories the times of their sources. Call this after all content has been copied.
    pub(crate) async fn store_directory_times(&self, context: &Context, client: &Client) -> Result<(), Failure> {
        let mut times = DirectoryTimes::new(context);
        for record in self.transfers.reader() {
            let record = record?;
            let Item { source, to, .. } = record.item()?;
            if !source.is_file() && !record.merges {
                times.add_time(&to, recorded_mtime_nanos(&source.metadata))?;
            }
        }
        times.store(context, client).await;
        Ok(())
    }

    /// Runs `transfer` for each of [`CopyPlan::transfers`] as [`parallel::run`] does, within a memory limit.
    pub(crate) async fn run_transfers<R, Fut: Future<Output = Result<R, Failure>>>(
        &self,
        context: &Context,
        client: &Client,
        verbs: (&'static str, &'static str),
        transfer: impl Fn(Item, Progress) -> Fut,
        mut print: impl FnMut(&Item, R) -> Result<(), Failure>,
    ) -> Result<BatchResult, Failure> {
        let job = |item: Item| Job {
            name: item.source.path.to_string(),
            size: Some(item.source.size().get()),
            work: (self.order.add(&item.to, !item.source.is_file()), item),
        };
        let jobs = (Arc::clone(&self.expected), futures::stream::iter(self.transfers().map(|item| item.map(job))));
        let memory = Semaphore::new(STREAMED_MIB_MAX);
        let (memory, transfer) = (&memory, &transfer);
        let limited = |(mut turn, item): (Turn, Item), progress| async move {
            turn.wait().await?;
            let mib = u32::try_from(item.source.size().get() >> 20).unwrap_or(u32::MAX).min(FILE_MIB_MAX);
            // The semaphore is never closed, so `acquire_many` cannot fail.
            let _permit = memory.acquire_many(mib).await;
            let result = turn.run(transfer(item.clone(), progress)).await?;
            Ok((item, result))
        };
        let print = |(item, result): (Item, R)| print(&item, result).map(|()| item.source.path.to_string());
        let at_once = FILES_AT_ONCE.min(client.connection().files_at_once()) as u64;
        let parts = parallel::run(context, verbs, jobs, at_once, limited, print).await;
        client.finish_reports().await;
        parts
    }
}

/// Checks that the caller can write to the `first` target, and returns whether the targets need to be looked up.
async fn check_destination(client: &Client, destination: &RemotePath, first: &RemotePath) -> Result<bool, Failure> {
    let own = rights::fetch(client, first).await?;
    let may_write = own.map(|own| own.contains(Rights::WRITE));
    if may_write == Some(true) && !own.is_some_and(rights::allow_stat) {
        return Ok(false);
    }
    let at = |failure: Failure| failure.at(destination.as_str());
    let (nearest, bucket) = (destination::find_nearest(client, first).await?, first.bucket().unwrap_or_default());
    // Use the bucket list to check that the bucket exists. Earlier checks cannot tell: the target's parents may be
    // hidden from a grantee, and an admin has all rights even in a missing bucket.
    if nearest.is_none()
        && (may_write != Some(true) || client.buckets().list().await?.iter().all(|listed| listed.name != bucket))
    {
        let message = format!("there is no bucket {bucket:?} in which you may write to {first}");
        return Err(at(Failure::of(ErrorCode::NotFound, message).hint("`dbfs bucket list` shows your buckets")));
    }
    match (nearest, may_write) {
        (_, Some(false)) => Err(at(Failure::of(ErrorCode::Denied, format!("you may not write to {first}")))),
        (Some(there), _) if there.is_file() && there.path != *first => {
            Err(destination::not_a_directory(there.path.as_str()))
        }
        (there, _) => Ok(there.is_some_and(|there| destination.contains(&there.path))),
    }
}

/// Adds `root` to `listed`, and if it is a directory, everything below it.
async fn expand(
    client: &Client,
    root: Entry,
    to: &RemotePath,
    may_exist: bool,
    listed: &Spool<Record>,
) -> Result<(), Failure> {
    let (from, is_file) = (root.path.clone(), root.is_file());
    let may_exist = may_exist && (is_file || destination::find(client, to).await?.is_some());
    let add = |entry: Entry, next: Option<&Entry>| {
        let target: RemotePath =
            format!("{to}{}", entry.path.as_str().strip_prefix(from.as_str()).unwrap_or_default()).parse()?;
        if !is_file && from.contains(&target) {
            let message = format!("cannot copy {} to {target}, which is inside the source {from}", entry.path);
            return Err(Failure::of(ErrorCode::IntoItself, message).at(from.as_str()));
        }
        // A bucket has no marker.
        if !is_file && entry.is_marker() && target.components().count() == 2 {
            return Ok(());
        }
        let has_content = next.is_some_and(|next| entry.path.contains(&next.path));
        let is_bucket = target.components().count() < 2;
        let is_implied = !entry.is_file() && (is_bucket || (has_content && entry.metadata.is_empty()));
        let source = Some(entry.into());
        listed.push(&Record { source, to: target.to_string(), may_exist, is_implied, ..Record::default() })
    };
    let mut last = root;
    if !is_file {
        let mut pages = client
            .files()
            .list_with_markers(&from, ListOptions { recursive: true, directories: true, ..ListOptions::default() });
        while let Some(page) = pages.next_page().await.map_err(|error| Failure::from(error).at(from.as_str()))? {
            for entry in page {
                let previous = std::mem::replace(&mut last, entry);
                add(previous, Some(&last))?;
            }
        }
    }
    add(last, None)
}

/// Looks up the target of `record`. Fails on a conflict, and otherwise records whether the target equals the source.
async fn compare(
    client: &Client,
    record: Result<Record, Failure>,
    existing: OverwritePolicy,
) -> Result<Record, Failure> {
    let record = record?;
    let Item { source, to, .. } = record.item()?;
    let there = if record.may_exist { destination::find(client, &to).await? } else { None };
    let Some(there) = there else { return Ok(record) };
    let at = |error| Failure::from(error).at(source.path.as_str());
    match (source.is_file(), there.is_file()) {
        (true, false) => Err(destination::is_a_directory(to.as_str())),
        (false, true) => Err(destination::not_a_directory(to.as_str())),
        (true, true)
            if existing != OverwritePolicy::Ignore
                && client.files().is_copy_of(&there, &source).await.map_err(at)? =>
        {
            Ok(Record { same: there.version().map(VersionId::get), ..record })
        }
        (true, true) if existing == OverwritePolicy::Refuse => {
            let failure = Failure::of(ErrorCode::Exists, format!("{to} already exists"));
            Err(failure.hint("use --replace to replace it").at(to.as_str()))
        }
        (true, true) => {
            let existing_bytes = Some(there.size().get());
            Ok(Record { replaces: existing == OverwritePolicy::Replace, existing_bytes, ..record })
        }
        (false, false) => Ok(Record { merges: true, ..record }),
    }
}
