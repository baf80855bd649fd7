//! The entries of one directory in order of name, or all files below it in order of path.

use std::collections::BTreeSet;

use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::names::v1::ScanProgress;
use proto::rights::Rights;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::bound::Bound;
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::visible::Visible;
use crate::model::access::rules;
use crate::model::buckets::bucket::Bucket;
use crate::model::error::ApplyError;
use crate::model::names::entry::{self, DIRECTORY_COLUMNS, DIRECTORY_JOINS, Entry};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::walk::{Budget, Start, Step, Walk, WalkedFile};
use crate::model::schema::ROOT;
use crate::model::snapshots::snapshot::View;
use crate::model::snapshots::view::Index;

#[derive(Clone, Debug)]
pub(crate) struct Listing<'a> {
    /// A directory, a bucket, or `/`.
    pub(crate) path: &'a RemotePath,
    /// Only entries whose name, or path below the directory, begins with this text.
    pub(crate) prefix: &'a str,
    /// Whether a recursive listing includes directories as well as files.
    pub(crate) directories: bool,
    /// Whether directory markers are listed as files.
    pub(crate) markers: bool,
    /// Where the previous page ended.
    pub(crate) position: Option<&'a str>,
    /// Maximum number of entries in a page.
    pub(crate) limit: usize,
    /// The rows and the time that a page may use.
    pub(crate) budget: Budget,
}

impl Listing<'_> {
    /// Walks over the entries of this page, and over later ones.
    pub(crate) fn walk<'c, F: WalkedFile>(
        &self,
        connection: &'c Connection,
        start: &'c Start,
    ) -> rusqlite::Result<Walk<'c, F>> {
        let walk = Walk::new(connection, start, self.prefix, self.position, self.budget.clone())?;
        Ok(if self.directories { walk.with_directories() } else { walk })
    }
}

/// A page ends early when the total size of its entries exceeds this, so that the reply stays well below the message
/// limit.
const PAGE_BYTES_MAX: usize = 2 << 20;

/// A page of entries. `token` identifies the next page, and is empty on the last page.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    pub(crate) token: String,
    /// The number of entries on all pages of a sorted listing.
    pub(crate) total: Option<u64>,
    /// The share of this page in a search.
    pub(crate) progress: ScanProgress,
    weight_bytes: usize,
}

impl Page {
    /// Whether another entry fits into a page of at most `limit` entries.
    pub(crate) fn has_room(&self, limit: usize) -> bool {
        self.entries.len() < limit && self.weight_bytes < PAGE_BYTES_MAX
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        self.weight_bytes += entry.weight_bytes();
        self.entries.push(entry);
    }

    /// Sets where the next page begins. `position` is `None` on the last page.
    pub(crate) fn with_next_position(self, position: Option<&str>) -> Self {
        Self { token: position.map(page::token).unwrap_or_default(), ..self }
    }
}

/// Returns the starting point for a listing.
/// Errors: `NotFound`: the path does not exist, or `caller` may not see it. `Conflict`: the path is a file.
pub(crate) fn start(connection: &Connection, caller: Caller, asked: &Listing<'_>) -> Result<Start, ApplyError> {
    let Listing { path, markers, .. } = *asked;
    let (bucket, visible) = listable(connection, caller, path)?;
    let Some(bucket) = bucket else {
        return Ok(Start { directory: DirectoryId::new(ROOT), view: View::LIVE, visible, markers });
    };
    match tree::lookup(connection, &bucket, path)? {
        PathLookup::Directory(directory) => Ok(Start { directory, view: bucket.view, visible, markers }),
        PathLookup::File { .. } if visible.covers("") => Err(Refusal::not_a_directory(path.as_str()).into()),
        PathLookup::File { .. } | PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => {
            Err(Refusal::no_path(path).into())
        }
    }
}

/// The bucket of `path` (`None` for `/`), and the parts of the tree at `path` that `caller` may list.
/// Errors: there are no such parts, and the path is not `/`.
pub(crate) fn listable(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
) -> Result<(Option<Bucket>, Visible), ApplyError> {
    let visible = rules::visible(connection, caller, path, Rights::LIST)?;
    if path.is_root() {
        return Ok((None, visible));
    }
    // An ancestor of a listable path needs no right of its own.
    let needs = if visible.subtrees().next().is_some() { Rights::NONE } else { Rights::LIST };
    Ok((Some(rules::authorize(connection, caller, path, needs)?.bucket), visible))
}

/// Lists all files below the path, and the directories if asked for, in order of their whole paths.
pub(crate) fn recursive(connection: &Connection, caller: Caller, asked: &Listing<'_>) -> Result<Page, ApplyError> {
    let start = start(connection, caller, asked)?;
    let mut walk = asked.walk::<Entry>(connection, &start)?;
    let mut page = Page::default();
    while page.has_room(asked.limit) {
        match walk.step()? {
            Step::File(file) => page.push(Entry { path: join(asked.path, walk.position()), ..file }),
            Step::Directory(below, id) => {
                let is_covered = start.visible.covers(&format!("{below}/"));
                let path = join(asked.path, &below);
                if let Some(entry) = entry::directory(connection, start.view, path, id, is_covered)? {
                    page.push(entry);
                }
            }
            Step::Unnameable(below) => {
                return Err(Refusal::path_too_long_below(&join(asked.path, &below)).into());
            }
            Step::Paused => break,
            Step::End => return Ok(page),
        }
    }
    Ok(page.with_next_position(Some(walk.position())))
}

/// The absolute path of `below`, a path relative to the directory at `path`.
pub(crate) fn join(path: &RemotePath, below: &str) -> String {
    if path.is_root() { format!("/{below}") } else { format!("{path}/{below}") }
}

/// Lists the entries of the directory itself.
pub(crate) fn flat(connection: &Connection, caller: Caller, asked: &Listing<'_>) -> Result<Page, ApplyError> {
    let start = start(connection, caller, asked)?;
    let bound = Bound::new(asked.prefix, asked.position);
    let wanted = asked.limit as u64 + 1;
    // An entry's path holds only its name until the entry is added to the page.
    let mut entries = directories(connection, &start, &bound, wanted)?;
    entries.extend(start.files::<Entry>(connection, start.directory, "", &bound, wanted)?);
    entries.retain(|entry| entry.path.starts_with(asked.prefix));
    entries.sort_by(|left, right| left.path.cmp(&right.path));
    let mut page = Page::default();
    let mut last = String::new();
    for mut entry in entries {
        if !page.has_room(asked.limit) {
            page.token = page::token(&last);
            break;
        }
        let path = join(asked.path, &entry.path);
        last = std::mem::replace(&mut entry.path, path);
        page.push(entry);
    }
    Ok(page)
}

/// The entries of [`flat`] that have one of `names`, in the order of `names`. A full page has no token.
pub(crate) fn named(
    connection: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    names: &[String],
) -> Result<Page, ApplyError> {
    let Start { directory, view, visible, markers } = start(connection, caller, asked)?;
    let hidden = if markers { None } else { view.marker_name(connection, directory)? };
    let shown: Option<BTreeSet<&str>> = visible.names_in("").map(BTreeSet::from_iter);
    let is_shown =
        |name: &String| Some(name) != hidden.as_ref() && shown.as_ref().is_none_or(|all| all.contains(name.as_str()));
    let mut page = Page::default();
    for name in names.iter().filter(|name| is_shown(name)) {
        if !page.has_room(asked.limit) {
            break;
        }
        let path = join(asked.path, name);
        let is_covered = visible.covers(&format!("{name}/"));
        let found = if let Some(version) = view.file(connection, directory, name)?.filter(|_| is_covered) {
            entry::without_clusters(connection, view, path, version)?
        } else if let Some(id) = view.child(connection, directory, name)? {
            entry::directory(connection, view, path, id, is_covered)?
        } else {
            None
        };
        if let Some(entry) = found {
            page.push(entry);
        }
    }
    Ok(page)
}

/// The directories or buckets in `start`, at most `limit`.
fn directories(connection: &Connection, start: &Start, bound: &Bound, limit: u64) -> rusqlite::Result<Vec<Entry>> {
    if !start.view.is_live() {
        return start.view.scan(connection, (Index::Directories, start.directory), bound, limit, |_, name, named| {
            named.content.directory().map_or(Ok(None), |id| entry::directory(connection, start.view, name, id, true))
        });
    }
    if let Some(mut names) = start.visible.names_in("") {
        names.retain(|name| bound.admits(name));
        names.sort_unstable();
        let find = |name: &str| match tree::child(connection, start.directory, name)? {
            Some(id) => {
                entry::directory(connection, start.view, name.to_owned(), id, start.visible.covers(&format!("{name}/")))
            }
            None => Ok(None),
        };
        return names.into_iter().filter_map(|name| find(name).transpose()).take(limit as usize).collect();
    }
    let operator = bound.operator();
    let times = entry::directory_times(connection, true)?;
    let query = format!(
        "SELECT {DIRECTORY_COLUMNS}, {times} FROM directories d {DIRECTORY_JOINS}
         WHERE d.parent_id = ?1 AND d.name {operator} ?2 ORDER BY d.name LIMIT ?3"
    );
    row::all(connection, &query, (sql(start.directory), bound.text(), sql(limit)))
}
