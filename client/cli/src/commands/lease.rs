//! `dbfs lease`: lists the mounts, and ends their leases and locks.

use std::time::Duration;

use client::Client;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::mounts::v1::{DelegationKind, DelegationStatus, MountStatus};
use serde::Serialize;
use serde_json::json;

use crate::commands::preflight::parse_name;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;

/// Lists the mounts, and ends their leases and locks.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Lists your mounts and WebDAV locks, or those of all users for an administrator
    #[command(visible_alias = "ls")]
    List,
    /// Ends the lease and the locks of a mount, so that others can write again
    Break {
        /// The id that `dbfs lease list` shows, or a remote path for all leases and locks at, above or below it
        #[arg(value_name = "ID|PATH", value_parser = parse_name)]
        target: String,
        /// Print what would be ended
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

/// The mode of a registration that is a WebDAV lock.
const WEBDAV: &str = "webdav";
/// The mode of a mount with `--write-back`, and the kind of its delegations.
/// The mode of a shared mount that queues changes.
pub const WRITE_BACK: &str = "write-back";
/// The delegated paths that the table shows for one mount.
const DELEGATIONS_SHOWN_MAX: usize = 3;

/// The name of a mount's mode.
pub const fn mode(exclusive: bool, read_only: bool) -> &'static str {
    match (exclusive, read_only) {
        (true, _) => "exclusive",
        (false, true) => "read-only",
        (false, false) => "shared",
    }
}

/// A mount, as `--json` shows it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    #[serde(skip)]
    number: u64,
    id: String,
    user: String,
    host: String,
    directory: String,
    path: String,
    mode: &'static str,
    lock_count: u64,
    locked_paths: Vec<String>,
    delegations: Vec<Delegation>,
    staged_bytes: u64,
    cache_bytes: u64,
    cache_bytes_max: u64,
    cache_hit_bytes: u64,
    cache_miss_bytes: u64,
    unsaved_files: u64,
    unsaved_paths: Vec<String>,
    recovery_directory: Option<String>,
    quota_refusal: Option<String>,
    silent_millis: u64,
    live: bool,
}

#[derive(Clone, Debug, Serialize)]
struct Delegation {
    path: String,
    kind: &'static str,
    recalled: bool,
}

impl From<DelegationStatus> for Delegation {
    fn from(status: DelegationStatus) -> Self {
        let kind = match status.kind() {
            DelegationKind::None => "unknown",
            DelegationKind::Read => "read",
            DelegationKind::Create => "create",
            DelegationKind::WriteBack => WRITE_BACK,
        };
        Self { path: status.path, kind, recalled: status.is_recalled }
    }
}

impl From<MountStatus> for Row {
    fn from(status: MountStatus) -> Self {
        let mount = status.mount.unwrap_or_default();
        let cache = mount.disk_cache.unwrap_or_default();
        let unsaved = mount.unsaved.unwrap_or_default();
        Self {
            number: status.mount_id,
            id: format!("{:016x}", status.mount_id),
            user: status.user,
            host: mount.host,
            directory: mount.directory,
            path: mount.path,
            mode: match mount.lock {
                Some(_) => WEBDAV,
                None if mount.write_back => WRITE_BACK,
                None => mode(mount.exclusive, mount.read_only),
            },
            lock_count: status.lock_count,
            locked_paths: status.locked_paths,
            delegations: status.delegations.into_iter().map(Delegation::from).collect(),
            staged_bytes: mount.staged_bytes,
            cache_bytes: cache.bytes,
            cache_bytes_max: cache.bytes_max,
            cache_hit_bytes: cache.hit_bytes,
            cache_miss_bytes: cache.miss_bytes,
            unsaved_files: unsaved.count,
            unsaved_paths: unsaved.paths,
            recovery_directory: (unsaved.count > 0).then_some(unsaved.directory),
            quota_refusal: Some(mount.quota_refusal).filter(|message| !message.is_empty()),
            silent_millis: status.silent_millis,
            live: status.live,
        }
    }
}

impl Row {
    pub(crate) fn is_mount(&self) -> bool {
        self.mode != WEBDAV
    }

    fn has_lease(&self) -> bool {
        self.mode == mode(true, false)
    }

    /// Whether the mount's lease or one of its locks is at, above or below `path`.
    fn holds(&self, path: &RemotePath) -> bool {
        let held = self.locked_paths.iter().chain(self.has_lease().then_some(&self.path));
        held.filter_map(|held| held.parse().ok()).any(|held: RemotePath| held.contains(path) || path.contains(&held))
    }

    /// What breaking the mount's lease ends.
    fn describe_hold(&self) -> String {
        let Self { id, user, host, directory, path, .. } = self;
        if !self.is_mount() {
            return format!("the WebDAV lock {id} on {path} ({user} at {host}, {})", self.last_seen());
        }
        let locks = human::count(self.lock_count, "lock");
        let held = if self.has_lease() { format!("the lease on {path}") } else { format!("{locks} below {path}") };
        format!("{held} of mount {id} ({user} at {host}:{directory}, {})", self.last_seen())
    }

    /// Recalled delegations come first, because other clients wait for them.
    fn describe_delegations(&self) -> String {
        let mut sorted = Vec::from_iter(&self.delegations);
        sorted.sort_by_key(|delegation| !delegation.recalled);
        let (shown, rest) = sorted.split_at(sorted.len().min(DELEGATIONS_SHOWN_MAX));
        let paths = shown.iter().map(|it| format!("{} ({})", it.path, if it.recalled { "recalled" } else { it.kind }));
        let more = (!rest.is_empty()).then(|| format!("and {} more", rest.len()));
        paths.chain(more).collect::<Vec<_>>().join(", ")
    }

    fn last_seen(&self) -> String {
        format!("seen {} ago", human::span(Duration::from_millis(self.silent_millis)))
    }
}

/// The mounts that the caller may see, in order of path.
pub(crate) async fn fetch(client: &Client) -> Result<Vec<Row>, Failure> {
    let mut rows: Vec<Row> = client.mounts().list().await?.into_iter().map(Row::from).collect();
    rows.sort_by(|a, b| (&a.path, &a.host, &a.directory).cmp(&(&b.path, &b.host, &b.directory)));
    Ok(rows)
}

pub(crate) fn table(console: &Console, rows: &[Row], indent: &str) -> Vec<String> {
    let cells = |row: &Row| {
        let expired = || console.paint_out(Colour::Red, &format!("expired, {}", row.last_seen()));
        vec![
            format!("{indent}{}", row.id),
            row.user.clone(),
            console.name_out(&row.host),
            console.name_out(&row.directory),
            console.name_out(&row.path),
            row.mode.to_owned(),
            human::count(row.lock_count, "lock"),
            format!("{} staged", ByteCount::new(row.staged_bytes)),
            if row.live { row.last_seen() } else { expired() },
            console.name_out(&row.describe_delegations()),
        ]
    };
    let id = format!("{indent}ID");
    let header =
        [id.as_str(), "USER", "HOST", "MOUNT POINT", "PATH", "MODE", "LOCKS", "STAGED", "LAST SEEN", "DELEGATIONS"];
    console.format_table(&header, &rows.iter().map(cells).collect::<Vec<_>>(), &[])
}

pub(crate) fn cache_lines(rows: &[Row]) -> Vec<String> {
    let describe = |row: &Row| {
        let [used, limit, hits, misses] =
            [row.cache_bytes, row.cache_bytes_max, row.cache_hit_bytes, row.cache_miss_bytes].map(ByteCount::new);
        format!("  disk cache of mount {}: {used} of {limit} used, {hits} of hits, {misses} of misses", row.id)
    };
    rows.iter().filter(|row| row.cache_bytes_max > 0).map(describe).collect()
}

/// Says why quotas have recently refused the changes of mounts.
pub(crate) fn refusal_lines(console: &Console, rows: &[Row]) -> Vec<String> {
    let describe = |row: &Row| {
        Some(format!("  mount {} has hit a quota: {}", row.id, console.name_out(row.quota_refusal.as_ref()?)))
    };
    rows.iter().filter_map(describe).collect()
}

/// Names the files in the recovery directories of the mounts.
pub(crate) fn unsaved_lines(console: &Console, rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    for row in rows {
        let Some(directory) = &row.recovery_directory else { continue };
        let files = human::count(row.unsaved_files, "unsaved file");
        let place = console.name_out(&format!("{}:{directory}", row.host));
        let summary = format!("  mount {} has rescued {files} to the recovery directory {place}", row.id);
        lines.push(console.paint_out(Colour::Red, &summary));
        lines.extend(row.unsaved_paths.iter().map(|path| format!("    {}", console.name_out(path))));
    }
    lines
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List => list(context).await,
        Verb::Break { target, dry_run } => break_leases(context, target.trim(), dry_run).await,
    }
}

async fn list(context: &Context) -> Result<(), Failure> {
    let (console, rows) = (&context.console, fetch(&context.connection(None).await?.client).await?);
    if console.is_json() {
        return rows.iter().try_for_each(|row| console.object(row));
    }
    if rows.is_empty() {
        console.note("no mounts");
    }
    table(console, &rows, "").iter().try_for_each(|line| console.line(line))
}

async fn break_leases(context: &Context, target: &str, dry_run: bool) -> Result<(), Failure> {
    let console = &context.console;
    let remote = target.contains('/').then(|| target.parse::<Remote>()).transpose()?;
    let number = u64::from_str_radix(target, 16).ok();
    if remote.is_none() && number.is_none() {
        return Err(Failure::usage(format!("'{target}' is neither the id of a mount nor a path"))
            .hint("`dbfs lease list` shows the ids; a path begins with its bucket, as in /admin/project"));
    }
    let client = context.connection(remote.as_ref().and_then(|remote| remote.profile.as_deref())).await?.client;
    let mut rows = fetch(&client).await?;
    rows.retain(|row| remote.as_ref().map_or(number == Some(row.number), |remote| row.holds(&remote.path)));
    if rows.is_empty() {
        let has = if remote.is_some() { "a lease or a lock at" } else { "the id" };
        return Err(Failure::of(ErrorCode::MountNotFound, format!("no mount that you may end has {has} {target}"))
            .hint("`dbfs lease list` shows your mounts; only an administrator can end those of other users"));
    }
    if !dry_run {
        for row in &rows {
            let (hold, staged) = (row.describe_hold(), ByteCount::new(row.staged_bytes));
            let unsent = if row.is_mount() { format!(", which has {staged} of unsent changes") } else { String::new() };
            console.message(&console.name(&format!("this ends {hold}{unsent}")));
        }
        let holder = if rows.iter().all(Row::is_mount) { "mount" } else { "client" };
        if rows.iter().any(Row::is_mount) {
            console.message(
                "an exclusive mount then fails, and its unsent changes go to the recovery directory on its machine; \
                 `dbfs unmount` on that machine would store them",
            );
        }
        context.confirm(format!("Break the leases and locks of {}?", human::count(rows.len() as u64, holder))).await?;
    }
    for row in rows {
        let hold = console.name_out(&row.describe_hold());
        if dry_run {
            console.item(&json!({ "path": row.id, "dry_run": true }), || format!("would end {hold}"))?;
            continue;
        }
        let changed = match client.mounts().break_lease(row.number).await {
            // The mount has ended since the listing.
            Err(error) if error.error_code() == ErrorCode::MountNotFound => false,
            result => result.map(|()| true)?,
        };
        console.item(&json!({ "id": row.id, "changed": changed }), || format!("ended {hold}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::mounts::v1::MountDescription;

    use super::*;

    fn row(exclusive: bool, locked: &[&str]) -> Row {
        let mount = Some(MountDescription { path: "/ann/work".to_owned(), exclusive, ..Default::default() });
        let locked_paths = locked.iter().map(|path| (*path).to_owned()).collect();
        MountStatus { mount_id: 0xab, mount, locked_paths, ..Default::default() }.into()
    }

    #[test]
    fn path_selects_only_mounts_whose_lease_or_lock_overlaps_it() {
        let holds = |row: Row| {
            ["/ann", "/ann/work", "/ann/work/db", "/ann/work/x", "/ann/worker"]
                .map(|path| row.holds(&path.parse().unwrap()))
        };
        assert_eq!(holds(row(true, &[])), [true, true, true, true, false]);
        assert_eq!(holds(row(false, &["/ann/work/db"])), [true, true, true, false, false]);
        assert_eq!(holds(row(false, &[])), [false; 5]);
    }

    #[test]
    fn table_shows_write_back_and_the_recalled_delegations_first() {
        let kind = DelegationKind::Read.into();
        let delegations = (1..=5).map(|at| DelegationStatus { path: format!("/b/{at}"), kind, is_recalled: at == 5 });
        let mount = Some(MountDescription { write_back: true, ..Default::default() });
        let row = MountStatus { mount, delegations: delegations.collect(), ..Default::default() }.into();
        let line = table(&Console::discarding(false), &[row], "").concat();
        assert!(line.contains("write-back"), "{line}");
        assert!(line.ends_with("/b/5 (recalled), /b/1 (read), /b/2 (read), and 2 more"), "{line}");
    }

    #[test]
    fn table_shows_the_whole_id_and_an_expired_lease() {
        let line = table(&Console::discarding(false), &[row(true, &[])], "").concat();
        assert!(
            line.starts_with("00000000000000ab") && line.contains("exclusive") && line.contains("expired"),
            "{line}"
        );
    }
}
