//! `dbfs snapshot list`, and the descriptions of snapshots that other commands print.

use client::Client;
use client::snapshots::{Snapshot, SnapshotList, SnapshotRestore, SnapshotSchedule};
use common::error::Kind;
use common::path::RemotePath;
use futures::StreamExt;
use proto::error::ErrorCode;
use serde::Serialize;
use serde_json::json;

use super::restore::describe_progress;
use super::target::Target;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;

const HEADER: [&str; 7] = ["SNAPSHOT", "CREATED (UTC)", "FILES", "SIZE", "ONLY HERE", "BY", "LOCK"];
const LOOKUPS_AT_ONCE: usize = 16;

pub(super) async fn run(context: &Context, bucket: Option<&str>) -> Result<(), Failure> {
    let (console, mut rows) = (&context.console, Vec::new());
    let lists = fetch(context, bucket).await?;
    for (bucket, list) in &lists {
        for snapshot in &list.snapshots {
            let path = format!("/{bucket}@{}", snapshot.name);
            if console.is_json() {
                let is_source = |it: &&SnapshotRestore| format!("{}/", it.from).starts_with(&format!("{path}/"));
                console.object(&with_path(bucket, snapshot, list.restore.as_ref().filter(is_source)))?;
                continue;
            }
            rows.push(vec![
                path,
                human::date(snapshot.created),
                snapshot.files.to_string(),
                snapshot.size.to_string(),
                snapshot.exclusive.to_string(),
                console.name_out(snapshot.user.as_deref().unwrap_or("(schedule)")),
                describe_lock(snapshot).unwrap_or_default(),
            ]);
        }
    }
    console.table_with_header(&HEADER, &rows, &[false, false, true, true, true])?;
    console.flush()?;
    lists.iter().for_each(|(bucket, list)| print_state(console, bucket, list));
    Ok(())
}

async fn fetch(context: &Context, bucket: Option<&str>) -> Result<Vec<(String, SnapshotList)>, Failure> {
    if let Some(bucket) = bucket.filter(|bucket| *bucket != "/") {
        let target = Target::parse_bucket(bucket, None)?;
        let mut list = target.connect(context).await?.snapshots().list(&target.bucket).await?;
        list.snapshots.retain(|snapshot| target.names.iter().all(|name| *name == snapshot.name));
        return Ok(vec![(target.bucket, list)]);
    }
    let (client, mut lists) = (context.connection(None).await?.client, Vec::new());
    for details in client.buckets().list().await? {
        if details.snapshot_count > 0 || details.snapshots != Some(SnapshotSchedule::default()) {
            match client.snapshots().list(&details.name).await {
                // The caller may list only a part of the bucket, or it is gone.
                Err(error) if error.error_code() == ErrorCode::Denied || error.kind() == Kind::NotFound => {}
                list => lists.push((details.name, list?)),
            }
        }
    }
    Ok(lists)
}

fn print_state(console: &Console, bucket: &str, list: &SnapshotList) {
    console.note(&format!("{bucket}: {} held only by snapshots; schedule {}", list.held, list.schedule));
    if list.overdue {
        console.warn(&format!("a scheduled snapshot of {bucket} is overdue"));
    }
    if let Some(restore) = list.restore.as_ref().filter(|restore| !restore.finished) {
        console.note(&console.name(&format!("in progress: {}", describe_progress(restore))));
    }
}

/// The JSON of a snapshot.
pub(super) fn with_path(bucket: &str, snapshot: &Snapshot, restore: Option<&SnapshotRestore>) -> impl Serialize {
    let extra = json!({ "bucket": bucket, "path": format!("/{bucket}@{}", snapshot.name), "restore": restore });
    WithExtra { extra, object: snapshot }
}

pub(super) fn describe(snapshot: &Snapshot) -> String {
    let lock = describe_lock(snapshot).map(|lock| format!(", {lock}")).unwrap_or_default();
    format!("{}, {}{lock}", human::count(snapshot.files, "file"), snapshot.size)
}

fn describe_lock(snapshot: &Snapshot) -> Option<String> {
    snapshot.locked_until.map(|until| format!("locked until {} UTC", human::date(until)))
}

pub(crate) fn check_unlocked(bucket: &str, snapshot: &Snapshot) -> Result<(), Failure> {
    let Some(lock) = describe_lock(snapshot) else { return Ok(()) };
    Err(Failure::of(ErrorCode::Locked, format!("snapshot /{bucket}@{} is {lock}", snapshot.name))
        .hint("nobody can delete it before then"))
}

/// The newest snapshot that has an entry at `path`, as far as the caller can find out.
pub(crate) async fn find_holder(client: &Client, path: &RemotePath) -> Option<String> {
    let bucket = path.bucket()?;
    let lookups = client.snapshots().list(bucket).await.ok()?.snapshots.into_iter().rev().map(|snapshot| async move {
        let there = path.as_str().replacen(bucket, &format!("{bucket}@{}", snapshot.name), 1).parse().ok()?;
        client.stat(&there).await.ok().map(|_| snapshot.name)
    });
    futures::stream::iter(lookups).buffered(LOOKUPS_AT_ONCE).filter_map(std::future::ready).boxed().next().await
}
