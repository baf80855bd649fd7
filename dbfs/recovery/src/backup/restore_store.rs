//! `dbfs backup restore --kv`: writes the keys of a key-value store from a backup into a running store.
//!
//! Invariant: every shard file is verified before the first write. Keys are only put, never deleted, so an interrupted
//! restore can be repeated. If the store has lost shards, its other shards keep their more recent keys.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use cli::output::progress::{ProgressDisplay, Reading};
use client::Client;
use client::kv::{ReplicaState, Store, StoreInfo};
use common::human::count;
use consensus::rebuild::BackupFile;
use futures::{StreamExt, TryStreamExt};
use kv::BackupEntry;
use proto::error::ErrorCode;
use raft_server::backup::stored::{self, Backup, GroupCopy, StoreCopy};
use role::backup_failure::to_failure;
use serde_json::json;

use super::{keys, shard_file};

/// The maximum number of concurrent writes, and the capacity of the queue of entries to write.
const WRITES_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) directory: &'a Path,
    pub(super) key_file: Option<&'a Path>,
    pub(super) store: &'a str,
    pub(super) into: &'a str,
    /// The shards of the target to restore. Empty: the lost ones, or all if none is lost.
    pub(super) shards: &'a [u32],
    pub(super) force: bool,
    pub(super) dry_run: bool,
}

/// The shards of the target that receive keys.
struct Selection {
    /// Empty: all.
    shards: Vec<u32>,
    shards_total: u32,
}

impl Selection {
    fn new(target: &StoreInfo, wanted: &[u32]) -> Result<Self, Failure> {
        let shards_total = target.shards.len() as u32;
        if let Some(shard) = wanted.iter().find(|shard| **shard >= shards_total) {
            return Err(Failure::usage(format!("store {} has no shard {shard}", target.name)));
        }
        Ok(Self { shards: if wanted.is_empty() { target.lost_shards() } else { wanted.to_vec() }, shards_total })
    }

    fn has(&self, key: &[u8]) -> bool {
        self.shards.is_empty() || self.shards.contains(&proto::kv::shard_of(key, self.shards_total))
    }
}

pub(super) async fn run(context: &Context, request: &Request<'_>) -> Result<(), Failure> {
    let (console, Request { store, into, dry_run, .. }) = (&context.console, *request);
    let (backup, copy) = find_latest(context, request)?;
    let (path, created, shards) = (backup.path.display().to_string(), backup.created(), copy.shards.len());
    let keys = if backup.manifest.data_key.is_some() { keys::load(context, request.key_file).await? } else { None };
    let unlock = move |shard: &GroupCopy| Ok(backup.verify(shard).map_err(to_failure)?.unlock(keys.as_ref())?);
    let verify = move || copy.shards.iter().map(unlock).collect();
    let files: Result<Vec<BackupFile>, Failure> =
        tokio::task::spawn_blocking(verify).await.map_err(client::Error::of_task)?;
    let files = files?;
    let client = context.connection(None).await?.client;
    let info = client.stores().info(into).await.map_err(|error| match error.error_code() {
        ErrorCode::KvStoreNotFound => Failure::from(error).hint(format!(
            "undo a drop with `dbfs kv restore {into}`, or create it first, for example with `dbfs kv create {into} \
             --shards {shards}`"
        )),
        _ => error.into(),
    })?;
    let selection = Selection::new(&info, request.shards)?;
    // The suggested command names this backup, because a later backup may contain the partly restored store.
    let key = request.key_file.map(|file| format!(" --key-file {}", file.display())).unwrap_or_default();
    let only = String::from_iter(selection.shards.iter().map(|shard| format!(" --shard {shard}")));
    let repeat = format!("dbfs backup restore {path} --kv {store} --into {into}{only}{key} --force");
    console.message(&format!("Using the backup of {}.", human::date(created)));
    let target = open_target(context, &client, request, &info, &selection, &repeat).await?;
    let keys = tokio::select! {
        copied = copy_keys(context, files, target.as_ref(), &selection) => copied,
        () = context.shutdown.triggered() => Err(Failure::interrupted()),
    };
    if keys.is_err() && !dry_run {
        console.message(&format!("The restore is incomplete. To complete it, run `{repeat}`."));
    }
    let keys = keys?;
    let json = json!({ "path": path, "groups": [], "store": into, "keys": keys, "dry_run": dry_run });
    let verb = if dry_run { "would restore" } else { "restored" };
    console.answer(&json, || format!("{verb} {} into {into} from {path}", count(keys, "key")))
}

/// The latest backup that has the store.
fn find_latest(context: &Context, request: &Request<'_>) -> Result<(Backup, StoreCopy), Failure> {
    let (console, name) = (&context.console, request.store);
    for path in stored::find(request.directory).map_err(to_failure)?.iter().rev() {
        let backup = Backup::open(path).map_err(to_failure)?;
        if let Some(copy) = backup.manifest.store(name).cloned() {
            return Ok((backup, copy));
        }
        if let Some(missing) = backup.manifest.missing_stores.iter().find(|store| store.name == name) {
            console.warn(&console.name(&format!("{} lacks store {name}: {}", path.display(), missing.reason)));
        }
    }
    let message = format!("{} holds no backup of store {name}", request.directory.display());
    Err(Failure::of(ErrorCode::NotFound, message).hint("`dbfs backup list DIR --json` lists the stores in each backup"))
}

/// Checks that the selected shards are empty, lost or may be overwritten. Unless this is a dry run, replaces the lost
/// ones and opens the target.
async fn open_target(
    context: &Context,
    client: &Client,
    request: &Request<'_>,
    info: &StoreInfo,
    selection: &Selection,
    repeat: &str,
) -> Result<Option<Store>, Failure> {
    let into = request.into;
    let selected = info.shards.iter().filter(|shard| selection.shards.contains(&shard.index));
    let lost = Vec::from_iter(selected.clone().filter(|shard| shard.lost).map(|shard| shard.index));
    if let Some(shard) = selected.clone().find(|shard| !shard.lost && !shard.usage_known && !request.force) {
        let message = format!("shard {} of store {into} is not available, and may have newer keys", shard.index);
        return Err(Failure::of(ErrorCode::KvNotReady, message));
    }
    let keys = match selection.shards.is_empty() {
        true => client.open_store(into).await?.count().await?,
        false => selected.filter(|shard| !shard.lost).map(|shard| shard.keys).fold(0, u64::saturating_add),
    };
    if keys > 0 && !request.force {
        let hint = format!("use --into with an empty store; to complete an interrupted restore, run `{repeat}`");
        return Err(Failure::of(ErrorCode::NotEmpty, format!("store {into} has {}", count(keys, "key"))).hint(hint));
    }
    if !lost.is_empty() {
        context.console.warn(&info.describe_reset());
    }
    if request.dry_run {
        return Ok(None);
    }
    if keys > 0 {
        let question = format!("Store {into} has {}. Overwrite those that the backup contains?", count(keys, "key"));
        context.confirm(question).await?;
    }
    if !lost.is_empty() {
        // Ask only if a surviving replica may have keys that the backup lacks.
        let mut replicas = info.shards.iter().filter(|shard| shard.lost).flat_map(|shard| &shard.replicas);
        if replicas.any(|replica| replica.state != ReplicaState::Down) {
            context.confirm(format!("Replace {} of store {into}?", count(lost.len() as u64, "lost shard"))).await?;
        }
        context.console.message(&format!("If the restore is interrupted, complete it with `{repeat}`."));
        client.stores().reset_lost_shards(into, &lost).await?;
    }
    Ok(Some(client.open_store(into).await?))
}

/// Writes the selected keys in `files` to `target`, and returns their number. Without a target, only counts them.
async fn copy_keys(
    context: &Context,
    files: Vec<BackupFile>,
    target: Option<&Store>,
    selection: &Selection,
) -> Result<u64, Failure> {
    let scratch = tempfile::Builder::new().prefix("dbfs-restore-").permissions(Permissions::from_mode(0o700)).tempdir();
    let scratch = scratch.map_err(|error| shard_file::scratch_failure(&error))?;
    let (sender, mut receiver) = tokio::sync::mpsc::channel(WRITES_MAX);
    let (directory, clock) = (scratch.path().to_owned(), context.seams.clock.clone());
    let reading = tokio::task::spawn_blocking(move || {
        let mut wanted = files.iter().take_while(|_| !sender.is_closed());
        wanted.try_for_each(|file| shard_file::send_entries(file, &directory, &clock, &sender))
    });
    let done = &Arc::new(AtomicU64::new(0));
    let shown = Arc::clone(done);
    let _display = ProgressDisplay::start(&context.console, &context.seams.clock, move || Reading {
        name: count(shown.load(Ordering::Relaxed), "key"),
        ..Reading::default()
    });
    let write = |BackupEntry { key, value, deadline }| async move {
        match (target, deadline) {
            (Some(store), Some(deadline)) => store.put_with_deadline(key, value, deadline).await?,
            (Some(store), None) => store.put(key, value).await?,
            (None, _) => {}
        }
        done.fetch_add(1, Ordering::Relaxed);
        Ok::<_, client::Error>(())
    };
    let entries = futures::stream::poll_fn(move |task| receiver.poll_recv(task));
    let entries = entries.filter(|entry| std::future::ready(selection.has(&entry.key)));
    entries.map(Ok).try_for_each_concurrent(WRITES_MAX, write).await?;
    reading.await.map_err(client::Error::of_task)??;
    Ok(done.load(Ordering::Relaxed))
}
