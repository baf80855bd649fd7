//! `dbfs bucket delete`.
//!
//! Invariant: `--force` deletes content only after the servers have confirmed that the caller may delete the bucket,
//! and only if no version or snapshot in it is locked.

use std::time::Duration;

use client::Client;
use client::buckets::{BucketConfig, BucketDetails};
use client::names::{DeleteOptions, ListOptions};
use client::snapshots::{SnapshotList, SnapshotSchedule};
use client::versions::{HistorySettings, Versioning};
use common::error::Kind;
use common::path::RemotePath;
use common::time::WallTime;
use futures::{StreamExt, TryStreamExt};
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{self, print_planned};
use crate::commands::{snapshot, trash};
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::batch::changes_at_once;

/// How long `delete` waits for the servers to release the bucket's deleted files.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(600);
const RELEASE_POLL: Duration = Duration::from_secs(1);

const NOT_EMPTY_HINT: &str = "use --force to delete its files, history, trash and snapshots permanently";
/// The maximum number of snapshots that a prompt names.
const NAMED_MAX: usize = 20;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The name of the bucket
    name: String,
    /// Permanently delete the bucket's files, history, unfinished multipart uploads, trash and snapshots first
    #[arg(long)]
    force: bool,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, connection: &Connection, args: Args) -> Result<(), Failure> {
    let (client, console, name) = (&connection.client, &context.console, &args.name);
    let (bucket, clock) = (|| RemotePath::root().join(name), &context.seams.clock);
    if args.dry_run || !context.options.yes {
        preflight::require_login(connection)?;
        let BucketDetails { used, versioning, object_lock, snapshot_count, .. } =
            preflight::find_bucket(client, name).await?;
        let has_history = versioning != Versioning::Off;
        let kept = if has_history { "files, history and trash" } else { "files and trash" };
        if !args.force && snapshot_count > 0 {
            let message = format!("the bucket {name} has snapshots");
            return Err(Failure::of(ErrorCode::NotEmpty, message).hint(NOT_EMPTY_HINT));
        }
        if !args.force && !is_empty(client, &bucket()?, has_history).await? {
            let history = if has_history { ", its history" } else { "" };
            let message = format!("the bucket {name}{history} or its trash is not empty");
            return Err(Failure::of(ErrorCode::NotEmpty, message).hint(NOT_EMPTY_HINT));
        }
        if object_lock {
            check_unlocked(client, &bucket()?, clock.wall()).await?;
        }
        let snapshots = describe(&deletable_snapshots(client, name).await?).map(|text| format!(", {text}"));
        let snapshots = snapshots.unwrap_or_default();
        let content = if args.force { format!("{snapshots}, {kept} ({used}) permanently") } else { String::new() };
        let object = format!("bucket {name} with its grants{content}");
        if args.dry_run {
            return print_planned(console, name, &format!("delete {object}"));
        }
        context.confirm(format!("Delete {object}?")).await?;
    }
    let (mut began, mut may_purge, mut with_uploads) = (clock.now(), args.force, false);
    loop {
        let deleted =
            if with_uploads { client.objects().delete_bucket(name).await } else { client.buckets().delete(name).await };
        let Err(error) = deleted else { break };
        match error.error_code() {
            ErrorCode::NotEmpty if may_purge => {
                let snapshots = deletable_snapshots(client, name).await?;
                let history = client.versions().find_history_settings(name).await?;
                // The snapshots go last, so that they still have the files if the purge fails.
                purge(client, &bucket()?, history.unwrap_or_default(), clock.wall()).await?;
                if let Some(text) = describe(&snapshots) {
                    console.note(&format!("deleting {text}"));
                    delete_snapshots(client, name, snapshots.schedule).await?;
                }
                // Without its settings, the bucket is gone, or the caller has lost access to it.
                (began, may_purge, with_uploads) = (clock.now(), false, history.is_some());
            }
            ErrorCode::NotEmpty if args.force => {
                return Err(Failure::from(error).hint("stop the uploads to the bucket, and run the command again"));
            }
            ErrorCode::NotEmpty => return Err(Failure::from(error).hint(NOT_EMPTY_HINT)),
            ErrorCode::Busy if clock.now().since(began) < RELEASE_WAIT_MAX => {
                console.note("waiting for the servers to release the deleted files");
                clock.sleep(RELEASE_POLL).await;
            }
            _ => return Err(error.into()),
        }
    }
    console.answer(&json!({ "name": name, "changed": true }), || format!("bucket {name} deleted"))
}

/// Lists the snapshots of `bucket`. Fails if one of them cannot be deleted now.
async fn deletable_snapshots(client: &Client, bucket: &str) -> Result<SnapshotList, Failure> {
    let list = client.snapshots().list(bucket).await?;
    list.snapshots.iter().try_for_each(|it| snapshot::list::check_unlocked(bucket, it))?;
    if let Some(restore) = list.restore.as_ref().filter(|restore| !restore.finished) {
        let message = format!("the restore of {} is still in progress", restore.from);
        return Err(Failure::of(ErrorCode::BucketState, message).hint("wait until it has finished"));
    }
    Ok(list)
}

/// Returns `None` if there is no snapshot.
fn describe(SnapshotList { snapshots, .. }: &SnapshotList) -> Option<String> {
    let names: Vec<&str> = snapshots.iter().take(NAMED_MAX).map(|snapshot| snapshot.name.as_str()).collect();
    let (count, more) = (snapshots.len() as u64, if snapshots.len() > NAMED_MAX { ", ..." } else { "" });
    (count > 0).then(|| format!("{} ({}{more})", human::count(count, "snapshot"), names.join(", ")))
}

/// Ends the `schedule` first, because it would replace its snapshots at once.
async fn delete_snapshots(client: &Client, bucket: &str, schedule: SnapshotSchedule) -> Result<(), Failure> {
    if schedule != SnapshotSchedule::default() {
        let config = BucketConfig { snapshots: Some(SnapshotSchedule::default()), ..BucketConfig::default() };
        client.buckets().update(bucket, config).await?;
    }
    for snapshot in client.snapshots().list(bucket).await?.snapshots {
        client.snapshots().delete(bucket, &snapshot.name).await?;
    }
    Ok(())
}

async fn is_empty(client: &Client, bucket: &RemotePath, has_history: bool) -> Result<bool, Failure> {
    if has_history && client.versions().list_below(bucket, None).find(|_| true).await?.is_some() {
        return Ok(false);
    }
    let first = client.list(bucket, ListOptions::default()).next_page().await?;
    Ok(first.is_none_or(|page| page.is_empty()) && !trash::has_items(client, bucket).await?)
}

/// Permanently deletes the content, the history and the trash of `bucket`. Deletes nothing if a version is locked.
pub async fn purge(
    client: &Client,
    bucket: &RemotePath,
    history: HistorySettings,
    now: WallTime,
) -> Result<(), Failure> {
    if history.object_lock {
        check_unlocked(client, bucket, now).await?;
    }
    if history.versioning != Versioning::Off {
        delete_all_versions(client, bucket).await?;
    }
    let options = DeleteOptions { recursive: true, permanent: true, if_version: None };
    let mut pages = client.list(bucket, ListOptions::default());
    while let Some(page) = pages.next_page().await? {
        let at_once = changes_at_once(page.len() as u64);
        let deletions = futures::stream::iter(page).map(|entry| async move {
            match client.delete(&entry.path, options).await {
                Err(error) if error.kind() != Kind::NotFound => Err(error),
                _ => Ok(()),
            }
        });
        deletions.buffer_unordered(at_once).try_collect::<()>().await?;
    }
    client.trash().empty(bucket).await?;
    Ok(())
}

/// Fails if object lock protects a version in `bucket`.
async fn check_unlocked(client: &Client, bucket: &RemotePath, now: WallTime) -> Result<(), Failure> {
    let Some(locked) = client.versions().list_below(bucket, None).find(|version| version.is_locked(now)).await? else {
        return Ok(());
    };
    let reason = match locked.retention {
        Some(retention) if !locked.legal_hold => format!("is locked until {} UTC", human::date(retention.until)),
        _ => "has a legal hold".to_owned(),
    };
    let message = format!("version {} of {} {reason}; nothing was deleted", locked.version, locked.path);
    Err(Failure::of(ErrorCode::Locked, message).at(locked.path.as_str()))
}

/// Moves all versions in `bucket` to the trash, and removes its delete markers.
async fn delete_all_versions(client: &Client, bucket: &RemotePath) -> Result<(), client::Error> {
    let mut pages = client.versions().list_below(bucket, None);
    let mut page = Some(Vec::new());
    while let Some(mut versions) = page {
        // Fetch the next page before deleting, because its page token refers to a version on the current page.
        page = pages.next_page().await?;
        // Delete the oldest versions first, so that no earlier version becomes current during the deletion.
        versions.reverse();
        client.versions().delete_all(&versions).await?;
    }
    Ok(())
}
