//! The part of `dbfs mv` that moves between buckets: it copies each file, and then deletes its source.
//!
//! Invariant (P1): a source is deleted only after its copy is published, and only if it is still the version that was
//! copied. A source directory is removed only once it is empty and all copies have succeeded. After a failure or an
//! interruption, the same command completes the move.

use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use futures::TryFutureExt;
use proto::error::ErrorCode;

use crate::commands::quota;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::BatchResult;
use crate::transfer::copy_plan::{CopyPlan, Item, OverwritePolicy};
use crate::transfer::destination::{self, DestinationKind};
use crate::transfer::remote::Remote;
use crate::transfer::rights;
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::SpoolStorage;
use client::access::Rights;
use client::copy::CopyOptions;
use client::names::{DeleteOptions, Entry, EntryKind};
use client::upload::Condition;
use client::{Client, Progress};

/// Filters out the sources that an earlier run has moved. A source counts as moved if it is gone and its target exists.
/// If no source in another bucket remains, there is no move to resume, and `sources` is returned unfiltered.
pub(super) async fn remaining_sources(
    context: &Context,
    client: &Client,
    sources: &[Remote],
    to: &Remote,
) -> Result<Vec<Remote>, Failure> {
    let crosses = |sources: &[Remote]| sources.iter().any(|source| source.path.bucket() != to.path.bucket());
    if !to.directory || sources.len() < 2 || !crosses(sources) {
        return Ok(sources.to_vec());
    }
    let (mut remaining, mut moved) = (Vec::new(), Vec::new());
    for source in sources {
        let target = destination::target(DestinationKind::Into, &to.path, &source.path)?;
        let is_moved = destination::find(client, &source.path).await?.is_none()
            && destination::find(client, &target).await?.is_some();
        if is_moved { &mut moved } else { &mut remaining }.push(source.clone());
    }
    if !crosses(&remaining) {
        return Ok(sources.to_vec());
    }
    for source in moved {
        let name = context.console.name(source.path.as_str());
        context.console.message(&format!("{name} is skipped: it does not exist, but its target does"));
    }
    Ok(remaining)
}

/// Plans the move of each source to its target.
pub(super) async fn plan<I: Iterator<Item = Result<(Entry, RemotePath), Failure>>>(
    client: &Client,
    place: &SpoolStorage,
    roots: impl Fn() -> I,
    to: &RemotePath,
    replace: bool,
) -> Result<CopyPlan, Failure> {
    // A directory in which the caller may move everything.
    let mut allowed = None::<RemotePath>;
    for root in roots() {
        let path = root?.0.path;
        let Some(parent) = path.parent().filter(|parent| allowed.as_ref() != Some(parent)) else { continue };
        if may_move(client, &parent).await? {
            allowed = Some(parent);
        } else if !may_move(client, &path).await? {
            let message = format!("moving {path} to another bucket needs the rights read and delete");
            return Err(Failure::of(ErrorCode::Denied, message).at(path.as_str()));
        }
    }
    CopyPlan::new(client, place, roots(), to, if replace { OverwritePolicy::Replace } else { OverwritePolicy::Refuse })
        .await
}

async fn may_move(client: &Client, path: &RemotePath) -> Result<bool, Failure> {
    let own = rights::fetch(client, path).await?;
    Ok(own.is_none_or(|own| own.contains(Rights::READ) && own.contains(Rights::DELETE)))
}

/// Runs the `plan` of `roots`. `print` receives the old path and the new entry of each file, and of each created
/// directory.
pub(super) async fn run(
    context: &Context,
    client: &Client,
    plan: &CopyPlan,
    roots: impl Iterator<Item = Result<(Entry, RemotePath), Failure>>,
    replace: bool,
    print: impl Fn(&RemotePath, &Entry) -> Result<(), Failure>,
) -> Result<BatchResult, Failure> {
    let transfer = |item, progress| {
        let mut options = CopyOptions::default();
        (options.progress, options.shutdown) = (progress, context.shutdown.clone());
        options.condition = if replace { Condition::Any } else { Condition::Absent };
        Box::pin(move_one(client, item, options))
    };
    let print = |item: &Item, moved: Entry| if item.is_marker() { Ok(()) } else { print(&item.source.path, &moved) };
    let mut parts = plan.run_transfers(context, client, ("moving", "moved"), &transfer, &print).await?;
    for item in plan.colliding() {
        let item = item?;
        let result = plan.require_directory(&item).and_then(|()| transfer(item.clone(), Progress::default())).await;
        if context.shutdown.is_triggered() {
            return Err(Failure::interrupted());
        }
        parts.add(item.source.path.as_str(), result, |moved| print(&item, moved))?;
    }
    if parts.count_done() as u64 == plan.count() {
        plan.store_directory_times(context, client).await?;
        for root in roots {
            let (source, to) = root?;
            if !source.is_file() {
                Box::pin(move_quotas(context, client, &source.path, &to)).await?;
            }
        }
        let removing = context.shutdown.guard(Box::pin(remove_directories(context, client, plan, &mut parts))).await;
        removing.unwrap_or_else(|| Err(Failure::interrupted()))?;
    }
    Ok(parts)
}

/// Gives the copies of the directories at and below `from` their quotas. Warns if the caller may not set one.
async fn move_quotas(context: &Context, client: &Client, from: &RemotePath, to: &RemotePath) -> Result<(), Failure> {
    for refused in client.quotas().adopt_tree(from, to).await? {
        let name = context.console.name(&refused.path);
        let lost = quota::describe(&refused);
        context.console.warn(&format!("{name} had {lost}; setting it needs the right manage on its new parent"));
    }
    Ok(())
}

/// Moves a file, or creates a directory.
async fn move_one(client: &Client, item: Item, mut options: CopyOptions) -> Result<Entry, Failure> {
    let (from, to) = (&item.source.path, &item.to);
    if !item.source.is_file() {
        return Ok(client.files().ensure_directory(to, item.source.metadata).await?);
    }
    // The source and the target may have changed since the plan was made.
    let source = client.stat(from).await?;
    let EntryKind::File { version, size, digest, .. } = source.kind else {
        return Err(client::Error::NotAFile(from.clone()).into());
    };
    let earlier = match item.same {
        Some(same) if item.source.version() == Some(version) => find_version(client, to, same).await?,
        _ => None,
    };
    let moved = match earlier {
        Some(copy) => copy,
        None => {
            options.version = Some(version);
            let copied = client.files().copy(from, to, options).await?;
            // The caller may lack the right to stat the target.
            let kind = EntryKind::File { version: copied.version, size, digest, clusters: Vec::new() };
            find_version(client, &copied.path, copied.version).await?.unwrap_or(Entry {
                path: copied.path,
                kind,
                ..source
            })
        }
    };
    match client.delete(from, DeleteOptions { if_version: Some(version), ..DeleteOptions::default() }).await {
        Err(error) if error.kind() != Kind::NotFound => {
            let mut failure = Failure::from(error);
            failure.message = format!("{from} was copied to {to}, but not deleted: {}", failure.message);
            if failure.code == ErrorCode::Version {
                failure = failure.hint("the source changed during the move; move it again with --replace");
            }
            Err(failure)
        }
        _ => Ok(moved),
    }
}

/// The entry at `path`, if `version` is current and has its content.
async fn find_version(client: &Client, path: &RemotePath, version: VersionId) -> Result<Option<Entry>, Failure> {
    Ok(destination::find(client, path).await?.filter(|there| there.version() == Some(version) && !there.is_lost()))
}

/// Removes the source directories, the deepest first. A directory that has received new content stays.
async fn remove_directories(
    context: &Context,
    client: &Client,
    plan: &CopyPlan,
    parts: &mut BatchResult,
) -> Result<(), Failure> {
    let mut sorter = Sorter::<String>::new(&SpoolStorage::from_context(context));
    for directory in plan.directories() {
        let directory = directory?;
        sorter.push((usize::MAX - directory.len()).to_be_bytes(), &directory)?;
    }
    for directory in sorter.sorted()? {
        let directory = directory?;
        match client.delete(&directory.parse()?, DeleteOptions::default()).await {
            Err(error) if error.error_code() == ErrorCode::NotEmpty => {
                parts.record_failure(
                    &directory,
                    Failure::from(error).hint("run the command again to move the new files"),
                );
            }
            Err(error) if error.kind() != Kind::NotFound => parts.record_failure(&directory, error.into()),
            _ => {}
        }
    }
    Ok(())
}
