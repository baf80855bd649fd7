//! Walks the entries in a set of name ranges, in order of their full paths. A search uses this when the search index
//! has narrowed its results down to these ranges.
//!
//! Invariant: this walk uses the same order and positions as `walk.rs`, so each page of a search may come from either
//! walk. Ranges may overlap, be empty, or lie outside the search. Only the tables determine which entries exist and who
//! may see them (P9).

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::rc::Rc;

use common::ids::{BucketId, DirectoryId, VersionId};
use raft_server::row::{self, FromRow, sql};
use rusqlite::Connection;

use crate::core::bound::Bound;
use crate::model::names::slot;
use crate::model::names::walk::{Budget, Start};
use crate::model::schema::ROOT;
use crate::model::search::query::Query;

/// Memory limit for the paths of the ranges and their ancestor directories.
const PATHS_BYTES_MAX: usize = 8 << 20;
/// Memory overhead per path.
const PATH_OVERHEAD_BYTES: usize = 128;

/// The names from `first` to `last`, both included, in one directory. A subdirectory's name ends in a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NameRange {
    pub(crate) directory: DirectoryId,
    pub(crate) first: String,
    pub(crate) last: String,
}

/// The entries that a search covers: the visible ones in `buckets` below `start`.
pub(crate) struct Scope<'a> {
    pub(crate) start: &'a Start,
    pub(crate) buckets: Vec<BucketId>,
    /// Whether the search finds directories as well as files.
    pub(crate) directories: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Found {
    File(VersionId),
    Directory(DirectoryId),
}

/// Merges the ranges, reading each one lazily.
pub(crate) struct RangeWalk<'a> {
    connection: &'a Connection,
    /// Names that cannot match this query are skipped.
    query: &'a Query,
    cursors: BinaryHeap<Reverse<Cursor>>,
    visible_ranges: u64,
    budget: Budget,
    position: String,
    /// Whether the position has advanced. A walk pauses only after advancing, so that every page makes progress.
    moved: bool,
}

/// The unread files of a range, or its unread directories. Cursors are ordered by their paths.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    /// Relative to the directory of the search.
    path: String,
    /// The entry at `path`, or `None` if `path` is the start of a range that has not been read yet.
    found: Option<Found>,
    /// Where the name begins in `path`.
    base_bytes: usize,
    reads_directories: bool,
    directory: DirectoryId,
    last: String,
}

impl<'a> RangeWalk<'a> {
    /// Begins after `position`. Returns `None` if the paths of the ranges would take too much memory.
    pub(crate) fn new(
        connection: &'a Connection,
        scope: &Scope<'_>,
        (mut ranges, query): (Vec<NameRange>, &'a Query),
        position: &str,
        budget: Budget,
    ) -> rusqlite::Result<Option<Self>> {
        let known = HashMap::from([(scope.start.directory, Some(Rc::from("")))]);
        let mut paths = DirectoryPaths { connection, scope, known, bytes: 0 };
        let mut cursors = BinaryHeap::new();
        let mut partly_visible = HashSet::new();
        let mut visible_ranges = 0;
        if scope.directories {
            // The index does not hold the names of buckets.
            ranges.push(NameRange { directory: DirectoryId::new(ROOT), first: String::new(), last: char::MAX.into() });
        }
        for NameRange { directory, first, last } in ranges {
            if !partly_visible.contains(&directory)
                && let Some(base) = paths.path_of(directory)?
            {
                visible_ranges += u64::from(scope.start.visible.covers(&base));
                for reads_directories in [false, true].into_iter().filter(|it| scope.directories || !it) {
                    // In a partly visible directory, read only the visible names instead of the directory's ranges.
                    let (names, end) = match reads_directories {
                        true => (scope.start.visible.names_in(&base), "/"),
                        false => (scope.start.visible.file_names_in(&base), ""),
                    };
                    partly_visible.extend(names.is_some().then_some(directory));
                    let bounds = match names {
                        Some(names) => names.iter().map(|it| (format!("{it}{end}"), format!("{it}{end}"))).collect(),
                        None => vec![(first.clone(), last.clone())],
                    };
                    for (first, last) in bounds {
                        if base.bytes().chain(last.bytes()).gt(position.bytes()) {
                            let (path, base_bytes) = (format!("{base}{first}"), base.len());
                            paths.bytes += PATH_OVERHEAD_BYTES + path.len();
                            let cursor = Cursor { path, found: None, base_bytes, reads_directories, directory, last };
                            cursors.push(Reverse(cursor));
                        }
                    }
                }
            }
            if paths.bytes > PATHS_BYTES_MAX {
                return Ok(None);
            }
        }
        Ok(Some(Self {
            connection,
            query,
            cursors,
            visible_ranges,
            budget,
            position: position.to_owned(),
            moved: false,
        }))
    }

    /// The number of ranges in the scope's fully visible directories. No hidden name affects it (P9).
    pub(crate) const fn visible_ranges(&self) -> u64 {
        self.visible_ranges
    }

    /// The last path that this walk has processed; `None` if nothing is left.
    pub(crate) fn position(&self) -> Option<&str> {
        (!self.cursors.is_empty()).then_some(&self.position)
    }

    /// The next entry with its relative path; `None` at the end, or when the budget is used up.
    pub(crate) fn next_entry(&mut self) -> rusqlite::Result<Option<(String, Found)>> {
        while (self.budget.take_row() || !self.moved)
            && let Some(Reverse(cursor)) = self.cursors.pop()
        {
            let (path, found) = (cursor.path.clone(), cursor.found);
            self.advance(cursor)?;
            // If several cursors are at the same path, only the last is used. This loses nothing, because cursors with
            // an entry sort last.
            let comes_again = self.cursors.peek().is_some_and(|Reverse(next)| next.path == path);
            if comes_again || path <= self.position {
                continue;
            }
            (self.position, self.moved) = (path, true);
            if let Some(found) = found {
                return Ok(Some((self.position.trim_end_matches('/').to_owned(), found)));
            }
        }
        Ok(None)
    }

    /// Queues `cursor` again at the next entry of its range, if there is one.
    fn advance(&mut self, mut cursor: Cursor) -> rusqlite::Result<()> {
        let name = cursor.path.split_off(cursor.base_bytes);
        let bound = if cursor.found.is_some() { Bound::After(name) } else { Bound::From(name) };
        let operator = bound.operator();
        let query = match cursor.reads_directories {
            true => format!(
                "SELECT name || '/', directory_id FROM directories
                 WHERE parent_id = ?1 AND name || '/' {operator} ?2 AND name || '/' <= ?3 ORDER BY name || '/'"
            ),
            false => format!(
                "SELECT name, version_id FROM files WHERE directory_id = ?1 AND name {operator} ?2 AND name <= ?3
                 ORDER BY name"
            ),
        };
        let mut statement = self.connection.prepare_cached(&query)?;
        let mut rows = statement.query((sql(cursor.directory), bound.text(), &cursor.last))?;
        while let Some(row) = rows.next()? {
            if !self.query.may_match(row.get_ref(0)?.as_str()?) {
                continue;
            }
            let (name, id) = <(String, u64)>::from_row(row)?;
            let found = match cursor.reads_directories {
                true => Found::Directory(DirectoryId::new(id)),
                false if slot::marker_name(self.connection, cursor.directory)?.as_ref() == Some(&name) => continue,
                false => Found::File(VersionId::new(id)),
            };
            cursor.path.push_str(&name);
            self.cursors.push(Reverse(Cursor { found: Some(found), ..cursor }));
            break;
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
