//! Walks the files in a set of name ranges, in order of their full paths. A search uses this when the search index has
//! narrowed its results down to these ranges.
//!
//! Invariant: this walk uses the same order and positions as `walk.rs`, so each page of a search may come from either
//! walk. Ranges may overlap, be empty, or lie outside the search. Only the tables determine which files exist and who
//! may see them (P9).

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::rc::Rc;

use common::ids::{BucketId, DirectoryId, VersionId};
use rusqlite::Connection;
use service::row::{self, sql};

use crate::files::read::walk::{Bound, Budget, Start};
use crate::objects::slot;

/// Memory limit for the paths of the ranges and their ancestor directories.
const PATHS_BYTES_MAX: usize = 8 << 20;
/// Memory overhead per path.
const PATH_OVERHEAD_BYTES: usize = 128;

/// The names from `first` to `last`, both included, in one directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NameRange {
    pub(crate) directory: DirectoryId,
    pub(crate) first: String,
    pub(crate) last: String,
}

/// The files that a search covers: the visible files in `buckets` below `start`.
pub(super) struct Scope<'a> {
    pub(super) start: &'a Start,
    pub(super) buckets: Vec<BucketId>,
}

/// Merges the ranges, reading each one lazily.
pub(super) struct RangeWalk<'a> {
    connection: &'a Connection,
    /// Files without this text in their names are skipped.
    text: &'a str,
    cursors: BinaryHeap<Reverse<Cursor>>,
    budget: Budget,
    position: String,
    /// Whether the position has advanced. A walk pauses only after advancing, so that every page makes progress.
    moved: bool,
}

/// The unread part of a range. Cursors are ordered by their paths.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    /// Relative to the directory of the search.
    path: String,
    /// The version of the file at `path`, or `None` if `path` is the start of a range that has not been read yet.
    version: Option<VersionId>,
    directory: DirectoryId,
    last: String,
}

impl<'a> RangeWalk<'a> {
    /// Begins after `position`. Returns `None` if the paths of the ranges would take too much memory.
    pub(super) fn new(
        connection: &'a Connection,
        scope: &Scope<'_>,
        (ranges, text): (Vec<NameRange>, &'a str),
        position: &str,
        budget: Budget,
    ) -> rusqlite::Result<Option<Self>> {
        let known = HashMap::from([(scope.start.directory, Some(Rc::from("")))]);
        let mut paths = DirectoryPaths { connection, scope, known, bytes: 0 };
        let mut cursors = BinaryHeap::new();
        let mut partly_visible = HashSet::new();
        for NameRange { directory, first, last } in ranges {
            if !partly_visible.contains(&directory)
                && let Some(base) = paths.path_of(directory)?
            {
                // In a partly visible directory, read only the visible names instead of the directory's ranges.
                let names = scope.start.visible.file_names_in(&base);
                partly_visible.extend(names.is_some().then_some(directory));
                let bounds = match names {
                    Some(names) => names.into_iter().map(|name| (name.to_owned(), name.to_owned())).collect(),
                    None => vec![(first, last)],
                };
                for (first, last) in bounds {
                    if base.bytes().chain(last.bytes()).gt(position.bytes()) {
                        paths.bytes += PATH_OVERHEAD_BYTES + base.len() + first.len();
                        cursors.push(Reverse(Cursor {
                            path: format!("{base}{first}"),
                            version: None,
                            directory,
                            last,
                        }));
                    }
                }
            }
            if paths.bytes > PATHS_BYTES_MAX {
                return Ok(None);
            }
        }
        Ok(Some(Self { connection, text, cursors, budget, position: position.to_owned(), moved: false }))
    }

    /// The last path that this walk has processed; `None` if nothing is left.
    pub(super) fn position(&self) -> Option<&str> {
        (!self.cursors.is_empty()).then_some(&self.position)
    }

    /// The next file with its relative path; `None` at the end, or when the budget is used up.
    pub(super) fn next_file(&mut self) -> rusqlite::Result<Option<(String, VersionId)>> {
        while (self.budget.take_row() || !self.moved)
            && let Some(Reverse(cursor)) = self.cursors.pop()
        {
            let (path, version) = (cursor.path.clone(), cursor.version);
            self.advance(cursor)?;
            // If several cursors are at the same path, only the last is used. This loses no file, because cursors with
            // a version sort last.
            let comes_again = self.cursors.peek().is_some_and(|Reverse(next)| next.path == path);
            if comes_again || path <= self.position {
                continue;
            }
            (self.position, self.moved) = (path, true);
            if let Some(version) = version {
                return Ok(Some((self.position.clone(), version)));
            }
        }
        Ok(None)
    }

    /// Queues `cursor` again at the next file of its range, if there is one.
    fn advance(&mut self, mut cursor: Cursor) -> rusqlite::Result<()> {
        let name = cursor.path.split_off(cursor.path.rfind('/').map_or(0, |slash| slash + 1));
        let bound = if cursor.version.is_some() { Bound::After(name) } else { Bound::From(name) };
        let operator = bound.operator();
        let query = format!(
            "SELECT name, version_id FROM files WHERE directory_id = ?1 AND name {operator} ?2 AND name <= ?3
             AND instr(name, ?4) AND name != ?5 ORDER BY name LIMIT 1"
        );
        let marker = slot::marker_name(self.connection, cursor.directory)?.unwrap_or_default();
        let parameters = (sql(cursor.directory), bound.text(), &cursor.last, self.text, marker);
        if let Some((name, version)) = row::first::<(String, VersionId)>(self.connection, &query, parameters)? {
            cursor.path.push_str(&name);
            self.cursors.push(Reverse(Cursor { version: Some(version), ..cursor }));
        }
        Ok(())
    }
}

/// Finds and remembers the paths of directories.
struct DirectoryPaths<'a> {
    connection: &'a Connection,
    scope: &'a Scope<'a>,
    known: HashMap<DirectoryId, Option<Rc<str>>>,
    bytes: usize,
}

impl DirectoryPaths<'_> {
    /// The path of `directory` within the scope, with a trailing slash; `None` if it is outside the scope, in the
    /// trash, or deleted.
    fn path_of(&mut self, directory: DirectoryId) -> rusqlite::Result<Option<Rc<str>>> {
        if let Some(known) = self.known.get(&directory) {
            return Ok(known.clone());
        }
        let query = "SELECT bucket_id, parent_id, name FROM directories WHERE directory_id = ?1";
        let found: Option<(BucketId, DirectoryId, String)> = row::first(self.connection, query, [sql(directory)])?;
        let Some((_, parent, name)) = found.filter(|(bucket, ..)| self.scope.buckets.contains(bucket)) else {
            return Ok(None);
        };
        let path: Option<Rc<str>> = self.path_of(parent)?.map(|above| format!("{above}{name}/").into());
        self.bytes += PATH_OVERHEAD_BYTES + path.as_deref().map_or(0, str::len);
        self.known.insert(directory, path.clone());
        Ok(path)
    }
}
