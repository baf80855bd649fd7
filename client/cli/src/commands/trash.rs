//! `dbfs trash`: lists, restores and releases deleted and replaced files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::error::Kind;
use common::glob::has_wildcard;
use common::path::RemotePath;
use prost::Message;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::{list, trash_owners};
use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::transfer::batch::{BatchResult, RetryCommand};
use crate::transfer::destination;
use crate::transfer::glob::Glob;
use crate::transfer::remote::{Remote, parse_writables, profile_of};
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::trash_walk::{WalkControl, walk};
use client::Client;
use client::names::TrashItem;

/// The maximum number of targets that a dry run checks. Each check needs a request to the servers.
const TARGETS_CHECKED_MAX: usize = 64;
/// The maximum number of paths listed in a prompt. The rest are only counted.
const SHOWN_MAX: usize = 20;

/// Lists, restores and empties the trash.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs trash list                        your own trash, newest first
  dbfs trash list -r /admin/old          the content of a deleted directory
  dbfs trash list /lab --by user         whose files hold the space
  dbfs trash restore /admin/report.pdf   the newest item of this path
  dbfs trash restore '/admin/logs/**'    a pattern in quotes
  dbfs trash restore 42 --to /admin/old  by the ID that the list shows
  dbfs trash empty /admin/logs           deletes permanently
  dbfs trash empty 42                    only this item

A path or pattern can also name something inside a deleted directory. An ID always means the whole item.

If some items cannot be restored, the command restores the others, lists both groups, and exits with status 9.")]
pub enum Verb {
    /// Lists the trash, newest first
    #[command(visible_alias = "ls")]
    List {
        /// List only items from this path or below it (default: your own buckets; / for all that you can access)
        #[arg(value_name = "PATH")]
        path: Option<String>,
        /// Also list the content of deleted directories
        #[arg(short, long)]
        recursive: bool,
        /// Print the size and the number of each user's files instead, including those in deleted directories
        #[arg(long, value_name = "KEY", value_parser = ["user"])]
        by: Option<String>,
    },
    /// Restores items to their original path, or to another one in the same bucket
    Restore(RestoreArgs),
    /// Deletes items from the trash permanently, and frees the space that no snapshot holds
    Empty {
        /// Delete only the items with these IDs, or those from these paths or quoted patterns or from below them
        /// (default: the buckets that you own)
        #[arg(value_name = "PATH")]
        paths: Vec<String>,
        /// Print what would be deleted
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// Paths, quoted patterns, or item IDs from `dbfs trash list`
    #[arg(required = true, value_name = "WHAT")]
    what: Vec<String>,
    /// Restore a single item to this path (default: its original path)
    #[arg(long, value_name = "PATH")]
    to: Option<String>,
    /// Print what would be restored
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List { path, recursive, by } => {
            let remote = path.as_deref().map(str::parse::<Remote>).transpose()?;
            let profile = remote.as_ref().and_then(|remote| remote.profile.as_deref());
            let connection = context.connection(profile).await?;
            let paths = match &remote {
                Some(remote) => vec![remote.path.clone()],
                None => list::default_paths(context, &connection).await?,
            };
            if by.is_some() {
                return trash_owners::print(&context.console, &connection.client, &paths).await;
            }
            let mut is_first = true;
            let next = if recursive { WalkControl::Descend } else { WalkControl::Skip };
            let mut print =
                |entry: &TrashItem| print_entry(&context.console, entry, std::mem::take(&mut is_first)).map(|()| next);
            for path in &paths {
                walk(&connection.client, path, &mut print).await?;
            }
            Ok(())
        }
        Verb::Restore(args) => restore(context, &args).await,
        Verb::Empty { paths, dry_run } => empty(context, &paths, dry_run).await,
    }
}

fn print_entry(console: &Console, item: &TrashItem, is_first: bool) -> Result<(), Failure> {
    if is_first && console.is_screen() && !console.is_json() {
        let header = terminal_row(["ID", "SIZE", "DELETED", "EXPIRES IN", "OWNER", "PATH"]);
        console.line(&console.paint_out(Colour::Bold, &header))?;
    }
    console.item(item, || {
        let size = item.size.map_or_else(|| "directory".to_owned(), |size| size.to_string());
        let span = |span: Duration| human::span(Duration::from_secs(span.as_secs()));
        let (ago, left, path) = (span(item.trashed_ago), span(item.due_in), console.name_out(item.path.as_str()));
        let path = match &item.inside {
            Some(top) => format!("{path}  (inside {})", console.name_out(top)),
            None => path,
        };
        let path = if item.lost { format!("{path}  (lost)") } else { path };
        let path = match item.held.as_deref() {
            Some(reason) => format!("{path}  (held: {})", describe_hold(reason)),
            None => path,
        };
        let owner = console.name_out(item.owner.as_deref().unwrap_or("-"));
        if console.is_screen() {
            let (id, ago) = (item.id.to_string(), format!("{ago} ago"));
            return terminal_row([&id, &size, &ago, &left, &owner, &path].map(String::as_str));
        }
        format!("{:>8}  {size:>10}  deleted {ago} ago, kept for {left}  {owner}  {path}", item.id)
    })
}

fn describe_hold(reason: &str) -> &'static str {
    match reason {
        "successor" => "the file that replaced it may be lost",
        _ => "a recovery may need it",
    }
}

/// Warns of the first held items among `items`, and at or below `paths` (P14). A dry run also prints every item.
async fn preview_emptying(
    console: &Console,
    client: &Client,
    items: &[RestoreItem],
    paths: &Spool<String>,
    dry_run: bool,
) -> Result<(), Failure> {
    let mut warned = BTreeSet::new();
    let mut preview = |item: &RestoreItem| -> Result<WalkControl, Failure> {
        if let Some(reason) = &item.held
            && warned.len() < SHOWN_MAX
            && warned.insert((item.id, item.path.clone()))
        {
            console.warn(&format!("{} is held in the trash: {}", console.name(&item.path), describe_hold(reason)));
        }
        if dry_run {
            console.print_planned(&item.path)?;
        }
        Ok(if dry_run || warned.len() < SHOWN_MAX { WalkControl::Skip } else { WalkControl::Stop })
    };
    for item in items {
        preview(item)?;
    }
    for path in paths.reader() {
        walk(client, &path?.parse()?, |entry| preview(&RestoreItem::from_entry(entry))).await?;
    }
    Ok(())
}

/// Formats a row of the listing for a terminal. The widths are fixed, because items are printed as they arrive.
fn terminal_row([id, size, deleted, expires, owner, path]: [&str; 6]) -> String {
    format!("{id:>8}  {size:>10}  {deleted:>12}  {expires:>10}  {owner:<12}  {path}")
}

/// Whether the trash has items whose original path is `path` or is below it.
pub(crate) async fn has_items(client: &Client, path: &RemotePath) -> Result<bool, Failure> {
    let mut found = false;
    walk(client, path, |_| {
        found = true;
        Ok(WalkControl::Stop)
    })
    .await?;
    Ok(found)
}

async fn restore(context: &Context, args: &RestoreArgs) -> Result<(), Failure> {
    let (ids, paths): (Vec<String>, Vec<String>) =
        args.what.iter().cloned().partition(|text| text.parse::<u64>().is_ok());
    let remotes = parse_writables(&paths)?;
    let to = args.to.as_deref().map(Remote::parse_writable).transpose()?;
    let profile = profile_of(remotes.iter().chain(&to))?;
    let connection = context.connection(profile).await?;
    let place = SpoolStorage::from_context(context);
    let mut found = Sorter::new(&place);
    let mut add = |item: RestoreItem| found.push(item.path.as_str(), &item);
    choose_by_id(&connection, ids, &mut add).await?;
    for remote in &remotes {
        choose_by_path(context, &connection, &place, remote, &mut add).await?;
    }
    let chosen = deduplicate(&place, found)?;
    if to.is_some() && chosen.count() != 1 {
        return Err(Failure::usage("--to is for one item"));
    }
    let console = &context.console;
    let mut parts = BatchResult::new(context, if args.dry_run { "restorable" } else { "restored" });
    // The restored items whose paths are prefixes of the current item's path.
    let mut prefixes: Vec<RemotePath> = Vec::new();
    for (at, item) in chosen.reader().enumerate() {
        let item = item?;
        let (id, name) = (item.id, item.name.as_str());
        // Only a dry run checks targets here. In a real run, the servers check each target before restoring an item.
        if args.dry_run {
            let free = match at < TARGETS_CHECKED_MAX && !(item.merges && to.is_none()) {
                true => check_target_free(&connection.client, &item.target(to.as_ref())?).await,
                false => Ok(()),
            };
            parts.add(name, free, |()| console.print_planned(name))?;
            continue;
        }
        let target = to.as_ref().map(|to| item.target(Some(to))).transpose()?;
        let path: RemotePath = item.path.parse()?;
        let mut restored = match item.is_part {
            true => connection.client.trash().restore_part(id, &path, target.as_ref()).await,
            false => connection.client.trash().restore(id, target.as_ref()).await,
        };
        prefixes.retain(|prefix| item.path.starts_with(prefix.as_str()));
        let is_gone = restored.as_ref().is_err_and(|error| error.kind() == Kind::NotFound);
        if is_gone && prefixes.iter().any(|directory| directory.contains(&path)) {
            // The item was deleted with a directory, and has returned with it.
            restored = connection.client.stat(&path).await;
        }
        prefixes.extend(restored.is_ok().then_some(path));
        parts.add(name, restored, |entry| {
            let text = || format!("{}  restored", console.name_out(entry.path.as_str()));
            console.item(&WithExtra { extra: json!({ "id": id }), object: &entry }, text)
        })?;
    }
    parts.finish(Some(RetryCommand { words: vec!["dbfs", "trash", "restore"], profile, last: None }))
}

/// Fails if the servers would refuse to restore an item to `to`.
pub(super) async fn check_target_free(client: &Client, to: &RemotePath) -> Result<(), Failure> {
    let failure = match destination::find_nearest(client, to).await? {
        Some(there) if there.path == *to => {
            Failure::of(ErrorCode::Exists, format!("{to} already exists")).at(to.as_str())
        }
        Some(there) if there.is_file() => destination::not_a_directory(there.path.as_str()),
        _ => return Ok(()),
    };
    Err(failure.hint("use --to PATH to restore it elsewhere"))
}

fn not_in_trash(message: String, name: &str) -> Failure {
    Failure::of(ErrorCode::NotFound, message).at(name).hint("`dbfs trash list` shows the trash")
}

/// An item of the trash that the user chose.
#[derive(Clone, PartialEq, Message)]
struct RestoreItem {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The item's path, or its id if the user specified the id.
    #[prost(string, tag = "2")]
    name: String,
    /// Its original path.
    #[prost(string, tag = "3")]
    path: String,
    /// Whether the item is inside the deleted directory `id`.
    #[prost(bool, tag = "4")]
    is_part: bool,
    /// Whether the item is merged with the directory that exists at its original path.
    #[prost(bool, tag = "5")]
    merges: bool,
    /// Why the item does not expire.
    #[prost(string, optional, tag = "6")]
    held: Option<String>,
}

impl RestoreItem {
    fn from_entry(entry: &TrashItem) -> Self {
        let path = entry.path.to_string();
        Self {
            id: entry.id,
            name: path.clone(),
            path,
            is_part: entry.inside.is_some(),
            merges: entry.merges,
            held: entry.held.clone(),
        }
    }

    /// Whether restoring this item also restores `other`.
    fn includes(&self, other: &Self) -> bool {
        let rest = other.path.strip_prefix(&self.path);
        self.id == other.id && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The path to which the item is restored. If the destination ends in a slash, the item keeps its name.
    fn target(&self, to: Option<&Remote>) -> Result<RemotePath, Failure> {
        let original: RemotePath = self.path.parse()?;
        Ok(match (to, original.name()) {
            (None, _) => original,
            (Some(to), Some(name)) if to.directory => to.path.join(name)?,
            (Some(to), _) => to.path.clone(),
        })
    }
}

/// Returns each item once, ordered by path. A directory comes before the items that were deleted from it earlier. Fails
/// if two items have the same original path.
fn deduplicate(place: &SpoolStorage, found: Sorter<RestoreItem>) -> Result<Spool<RestoreItem>, Failure> {
    let distinct = Spool::new(place);
    // The items in `distinct` whose paths are prefixes of the current item's path, shortest first.
    let mut prefixes: Vec<RestoreItem> = Vec::new();
    for item in found.sorted()? {
        let item = item?;
        prefixes.retain(|kept| item.path.starts_with(&kept.path));
        if prefixes.iter().any(|kept| kept.includes(&item)) {
            continue;
        }
        if let Some(last) = prefixes.last().filter(|last| last.path == item.path) {
            return Err(destination::duplicate_target(&last.name, &item.name, &item.path));
        }
        distinct.push(&item)?;
        prefixes.push(item);
    }
    Ok(distinct)
}

/// Passes the items with these `ids` to `add`. All of them must exist.
async fn choose_by_id(
    connection: &Connection,
    ids: Vec<String>,
    add: &mut impl FnMut(RestoreItem) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut wanted: BTreeMap<u64, String> =
        ids.into_iter().filter_map(|name| Some((name.parse().ok()?, name))).collect();
    let mut pages = connection.client.trash().entries(&RemotePath::root());
    while !wanted.is_empty()
        && let Some(page) = pages.next_page().await?
    {
        let last = page.last().map(|entry| entry.id);
        for entry in page {
            if let Some(name) = wanted.remove(&entry.id) {
                add(RestoreItem { name, ..RestoreItem::from_entry(&entry) })?;
            }
        }
        // Items are listed newest first, so later pages have only smaller ids.
        if wanted.keys().next().zip(last).is_some_and(|(wanted, last)| last < *wanted) {
            break;
        }
    }
    match wanted.into_values().next() {
        None => Ok(()),
        Some(id) => Err(not_in_trash(format!("the trash has no item {id}"), &id)),
    }
}

/// Calls `add` with the newest item that was deleted at the given path. If there is no such item and the path is a
/// pattern, calls `add` with the newest item of each matching path.
async fn choose_by_path(
    context: &Context,
    connection: &Connection,
    place: &SpoolStorage,
    remote: &Remote,
    add: &mut impl FnMut(RestoreItem) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let wanted = &remote.path;
    let mut exact = None;
    // Bucket names never contain wildcards, so a path with a wildcard in its bucket can only be a pattern.
    if !wanted.bucket().is_some_and(has_wildcard) {
        walk(&connection.client, wanted, |entry| {
            exact = (entry.path == *wanted).then(|| RestoreItem::from_entry(entry));
            Ok(if exact.is_some() { WalkControl::Stop } else { WalkControl::Skip })
        })
        .await?;
    }
    if let Some(item) = exact {
        return add(item);
    }
    let mut matching = Sorter::new(place);
    if context.may_be_pattern(wanted) {
        let glob = Glob::parse(wanted.as_str())?;
        let depth = if wanted.as_str().contains("**") { usize::MAX } else { wanted.components().count() };
        walk(&connection.client, &literal_prefix(wanted), |entry| {
            let path = &entry.path;
            if glob.matches(path.as_str().trim_start_matches('/')) {
                return matching.push(path.as_str(), &RestoreItem::from_entry(entry)).map(|()| WalkControl::Skip);
            }
            Ok(if path.components().count() < depth { WalkControl::Descend } else { WalkControl::Skip })
        })
        .await?;
    }
    // The servers list the newest item of a path first.
    let mut last = None;
    for item in matching.sorted()? {
        let item = item?;
        if last.as_ref() != Some(&item.path) {
            last = Some(item.path.clone());
            add(item)?;
        }
    }
    match last {
        Some(_) => {
            context.print_pattern_notice(wanted);
            Ok(())
        }
        None => Err(not_in_trash(format!("the trash has no item from {wanted}"), wanted.as_str())),
    }
}

/// The longest prefix of `path` that has no wildcard.
fn literal_prefix(path: &RemotePath) -> RemotePath {
    let above = std::iter::successors(Some(path.clone()), RemotePath::parent);
    above.into_iter().find(|path| !has_wildcard(path.as_str())).unwrap_or_else(RemotePath::root)
}

async fn empty(context: &Context, what: &[String], dry_run: bool) -> Result<(), Failure> {
    let (ids, paths): (Vec<String>, Vec<String>) = what.iter().cloned().partition(|text| text.parse::<u64>().is_ok());
    let remotes = parse_writables(&paths)?;
    let connection = context.connection(profile_of(&remotes)?).await?;
    let place = SpoolStorage::from_context(context);
    let chosen = Spool::new(&place);
    let mut items = Vec::new();
    let mut add = |item| {
        items.push(item);
        Ok(())
    };
    choose_by_id(&connection, ids, &mut add).await?;
    if what.is_empty() {
        let buckets = list::default_paths(context, &connection).await?;
        if buckets.is_empty() {
            return Ok(());
        }
        buckets.iter().try_for_each(|bucket| chosen.push(&bucket.to_string()))?;
    }
    for remote in &remotes {
        let path = &remote.path;
        if !context.may_be_pattern(path) || has_items(&connection.client, path).await? {
            chosen.push(&path.to_string())?;
        } else {
            choose_by_path(context, &connection, &place, remote, &mut |item| chosen.push(&item.path)).await?;
        }
    }
    let console = &context.console;
    let previewed = preview_emptying(console, &connection.client, &items, &chosen, dry_run).await;
    // A real run ignores a failure: a caller may have the right to empty the trash without the right to list it.
    if dry_run {
        return previewed;
    }
    let by_id = items.iter().map(|item| Ok(format!("{} (only item {})", console.name(&item.path), item.id)));
    let shown = by_id.chain(chosen.reader().map(|path| Ok(console.name(&path?)))).take(SHOWN_MAX);
    let shown = shown.collect::<Result<Vec<_>, Failure>>()?.join(", ");
    let more = match (chosen.count() + items.len() as u64).saturating_sub(SHOWN_MAX as u64) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    context.confirm(format!("Permanently delete the trash of {shown}{more}?")).await?;
    let mut parts = BatchResult::new(context, "emptied");
    let mut buckets: BTreeSet<String> = items.iter().map(|item| bucket_of(&item.path)).collect();
    for item in &items {
        let purged = connection.client.trash().purge_item(item.id, &item.path.parse()?).await;
        parts.add(&item.name, purged, |()| print_emptied(console, &item.path, 1, None))?;
    }
    for path in chosen.reader() {
        let path = path?;
        let emptied = connection.client.trash().empty(&path.parse()?).await;
        parts.add(&path, emptied, |items| print_emptied(console, &path, items, None))?;
        buckets.insert(bucket_of(&path));
    }
    console.flush()?;
    for details in connection.client.buckets().list().await.unwrap_or_default() {
        let name = &details.name;
        if details.snapshot_count > 0 && (buckets.contains(name) || buckets.contains("")) {
            console.note(&format!("files that snapshots have still use space: see `dbfs snapshot list {name}`"));
        }
    }
    parts.finish(None)
}

/// The end of a result line, if `snapshot` still has the deleted `path`.
pub(super) fn describe_holder(path: &str, snapshot: Option<&str>) -> String {
    snapshot.map(|name| format!("; snapshot /{}@{name} still has it", bucket_of(path))).unwrap_or_default()
}

/// Empty for `/`.
fn bucket_of(path: &str) -> String {
    path.split('/').nth(1).unwrap_or_default().to_owned()
}

/// Prints the number of trash items that were released at or below `path`, and a `snapshot` that still has the path.
pub(crate) fn print_emptied(console: &Console, path: &str, items: u64, snapshot: Option<&str>) -> Result<(), Failure> {
    let extra = snapshot.map_or_else(|| json!({}), |name| json!({ "snapshot": name }));
    console.item(&WithExtra { extra, object: json!({ "path": path, "items": items }) }, || {
        let kept = describe_holder(path, snapshot);
        format!("{}  {} of the trash released{kept}", console.name_out(path), human::count(items, "item"))
    })
}
