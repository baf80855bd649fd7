//! Walks over all files below a directory in order of their whole paths, from any position.
//!
//! Invariants: paths are returned in strict byte order. The next page therefore needs only the position (the last path
//! seen), even if the tree has changed since. A walk reads a bounded number of rows for a bounded time, and then
//! returns its position (P10).
//!
//! In every directory, the walk merges the files, sorted by name, with the subdirectories, sorted by name plus a
//! trailing slash. This gives path order, because every path in a directory begins with the directory's name and a
//! slash.
//!
//! In a directory that is only partly visible, the walk looks up the visible names and reads no other rows. A hidden
//! name therefore cannot appear in a position either (P9). Elsewhere, it skips the trees whose totals show no files.

use std::collections::VecDeque;
use std::time::Duration;

use common::ids::{DirectoryId, VersionId};
use common::path::PATH_BYTES_MAX;
use common::time::{Clock, Instant};
use raft_server::row::{self, FromRow, next, sql};
use rusqlite::{Connection, Row};

use crate::core::bound::Bound;
use crate::core::visible::Visible;
use crate::model::names::entry::{Entry, FILE_COLUMNS, FILE_JOINS};
use crate::model::names::tree;
use crate::model::snapshots::snapshot::View;
use crate::model::snapshots::view::{Index, Named};

/// Rows read at once from one directory.
const ROWS_PER_FETCH: u32 = 128;

/// Length of the excerpt from a path that is too long, in bytes.
const UNNAMEABLE_SHOWN_BYTES: usize = 256;

/// Where a walk begins, and which paths below it the caller may see.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub(crate) directory: DirectoryId,
    /// A snapshot is either visible as a whole, or not at all.
    pub(crate) view: View,
    pub(crate) visible: Visible,
    /// Whether directory markers count as files.
    pub(crate) markers: bool,
}

/// The properties that a walk reads of each file.
pub(crate) trait WalkedFile: Sized {
    /// The name in its directory.
    fn name(&self) -> &str;

    /// The file `name`, which has this version in `view`.
    fn of_version(
        connection: &Connection,
        view: View,
        name: String,
        version: VersionId,
    ) -> rusqlite::Result<Option<Self>>;

    /// Like [`Start::files`], for a directory of the live tree in which all names are visible.
    fn in_directory(
        connection: &Connection,
        start: &Start,
        directory: DirectoryId,
        bound: &Bound,
        limit: u64,
    ) -> rusqlite::Result<Vec<Self>>;
}

/// The path of such an entry holds only its name.
impl WalkedFile for Entry {
    fn name(&self) -> &str {
        &self.path
    }

    fn of_version(
        connection: &Connection,
        view: View,
        name: String,
        version: VersionId,
    ) -> rusqlite::Result<Option<Self>> {
        super::entry::of_version(connection, view, name, version)
    }

    fn in_directory(
        connection: &Connection,
        start: &Start,
        directory: DirectoryId,
        bound: &Bound,
        limit: u64,
    ) -> rusqlite::Result<Vec<Self>> {
        files(connection, directory, bound, &start.hidden_name(connection, directory)?, limit)
    }
}

impl Start {
    /// Up to `limit` visible files in `directory`, whose relative path is `base`, in order of name.
    pub(crate) fn files<F: WalkedFile>(
        &self,
        connection: &Connection,
        directory: DirectoryId,
        base: &str,
        bound: &Bound,
        limit: u64,
    ) -> rusqlite::Result<Vec<F>> {
        if !self.view.is_live() {
            let hidden = self.hidden_name(connection, directory)?;
            return self.view.scan(connection, (Index::Files, directory), bound, limit, |_, name, named| {
                let shown = named.content.version().filter(|_| name != hidden);
                shown.map_or(Ok(None), |id| F::of_version(connection, self.view, name, id))
            });
        }
        let Some(names) = self.visible.file_names_in(base) else {
            return F::in_directory(connection, self, directory, bound, limit);
        };
        let hidden = self.hidden_name(connection, directory)?;
        let find = |name: &str| match tree::file(connection, directory, name)? {
            Some(version) => F::of_version(connection, self.view, name.to_owned(), version),
            None => Ok(None),
        };
        let names = names.into_iter().filter(|name| bound.admits(name) && *name != hidden);
        names.filter_map(|name| find(name).transpose()).take(limit as usize).collect()
    }

    /// The name of the marker of `directory`. Empty if it has none, or if markers count as files.
    pub(super) fn hidden_name(&self, connection: &Connection, directory: DirectoryId) -> rusqlite::Result<String> {
        if self.markers {
            return Ok(String::new());
        }
        Ok(self.view.marker_name(connection, directory)?.unwrap_or_default())
    }
}

/// Time limit of one scan. The scan then returns its position, so that waiting scans can run.
const SCAN_TIME_MAX: Duration = Duration::from_millis(500);

/// The rows and the time that a walk may use.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    /// Rows that it may still read.
    rows: u32,
    /// When it must pause.
    deadline: Option<(Clock, Instant)>,
}

impl Budget {
    /// Allows `rows` rows, without a time limit.
    #[cfg(test)]
    pub(crate) const fn rows(rows: u32) -> Self {
        Self { rows, deadline: None }
    }

    /// Allows `rows` rows, and the time of one scan from now on.
    pub(crate) fn from_now(rows: u32, clock: &Clock) -> Self {
        Self { rows, deadline: Some((clock.clone(), clock.now() + SCAN_TIME_MAX)) }
    }

    /// A budget whose deadline has already passed.
    #[cfg(test)]
    pub(crate) fn expired() -> Self {
        Self { rows: u32::MAX, deadline: Some((Clock::real(), Instant::default())) }
    }

    /// A budget with the same deadline and at most `rows` rows.
    pub(crate) fn at_most(&self, rows: u32) -> Self {
        Self { rows: self.rows.min(rows), deadline: self.deadline.clone() }
    }

    /// Charges one row. Returns whether the budget had a row and time left.
    pub(crate) fn take_row(&mut self) -> bool {
        let had_room = self.rows > 0;
        self.rows = self.rows.saturating_sub(1);
        had_room && !self.is_exhausted()
    }

    fn is_exhausted(&self) -> bool {
        let deadline = self.deadline.as_ref();
        deadline.is_some_and(|(clock, until)| clock.now() >= *until)
    }
}

/// The next result of a walk.
#[derive(Debug)]
pub(crate) enum Step<F> {
    /// A file. [`Walk::position`] is its path, relative to the start of the walk.
    File(F),
    /// A directory, returned before its content. Only a walk that uses [`Walk::with_directories`] returns this.
    Directory(String, DirectoryId),
    /// An entry cannot be listed, because its path is too long for any request. Carries the beginning of the path.
    Unnameable(String),
    /// The budget is used up: continue from [`Walk::position`].
    Paused,
    /// Nothing is left.
    End,
}

pub(crate) struct Walk<'c, F> {
    connection: &'c Connection,
    start: &'c Start,
    frames: Vec<Frame<F>>,
    prefix: String,
    budget: Budget,
    position: String,
    /// Whether the position has advanced. A walk pauses only after advancing, so that every page makes progress.
    moved: bool,
    directories: bool,
}

/// One directory on the way from the start to the current position.
struct Frame<F> {
    source: DirectoryId,
    /// Path of this directory relative to the start, with a trailing slash. Empty for the start directory.
    base: String,
    files: VecDeque<F>,
    directories: VecDeque<Subdirectory>,
    /// Where the next fetch begins; `None` if all names are fetched.
    files_after: Option<Bound>,
    directories_after: Option<Bound>,
}

struct Subdirectory {
    /// Its name, with a trailing slash.
    key: String,
    id: DirectoryId,
    /// False if no file is below it, at any depth.
    may_have_files: bool,
    may_have_directories: bool,
}

impl Subdirectory {
    /// For a snapshot, or where the content must not affect the positions of a walk (P9).
    const fn with_unknown_content(key: String, id: DirectoryId) -> Self {
        Self { key, id, may_have_files: true, may_have_directories: true }
    }
}

impl FromRow for Subdirectory {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        let mut at = 0;
        Ok(Self {
            key: next(row, &mut at)?,
            id: next(row, &mut at)?,
            may_have_files: next(row, &mut at)?,
            may_have_directories: next(row, &mut at)?,
        })
    }
}

impl<'c, F: WalkedFile> Walk<'c, F> {
    /// Walks over the files below `start` whose relative path begins with `prefix` and comes after `position`, where an
    /// earlier walk stopped. Stays within `budget`.
    pub(crate) fn new(
        connection: &'c Connection,
        start: &'c Start,
        prefix: &str,
        position: Option<&str>,
        budget: Budget,
    ) -> rusqlite::Result<Self> {
        let from = Bound::new(prefix, position);
        let mut walk = Self {
            connection,
            start,
            frames: Vec::new(),
            prefix: prefix.to_owned(),
            budget,
            position: from.text().to_owned(),
            moved: false,
            directories: false,
        };
        walk.descend(&from)?;
        Ok(walk)
    }

    /// Makes the walk return directories as well.
    pub(crate) fn with_directories(mut self) -> Self {
        self.directories = true;
        self
    }

    /// The last path that this walk has processed.
    pub(crate) fn position(&self) -> &str {
        &self.position
    }

    /// Builds a frame for each directory on the path to the resume position, without reading earlier entries.
    fn descend(&mut self, from: &Bound) -> rusqlite::Result<()> {
        let mut source = self.start.directory;
        let mut base = String::new();
        let mut rest = from.text();
        while let Some((name, below)) = rest.split_once('/') {
            let key = format!("{name}/");
            self.budget.rows = self.budget.rows.saturating_sub(1);
            let Some(child) = self.child(source, &base, name)? else {
                self.frames.push(Frame::new(source, base, Bound::From(key)));
                return Ok(());
            };
            let child_base = format!("{base}{key}");
            self.frames.push(Frame::new(source, base, Bound::After(key)));
            base = child_base;
            source = child;
            rest = below;
        }
        let bound = match from {
            Bound::From(_) => Bound::From(rest.to_owned()),
            Bound::After(_) => Bound::After(rest.to_owned()),
        };
        self.frames.push(Frame::new(source, base, bound));
        Ok(())
    }

    pub(crate) fn step(&mut self) -> rusqlite::Result<Step<F>> {
        loop {
            if self.moved && self.budget.is_exhausted() {
                return Ok(Step::Paused);
            }
            let Some(mut frame) = self.frames.pop() else {
                return Ok(Step::End);
            };
            if !self.fill(&mut frame)? {
                return Ok(Step::Paused);
            }
            let file_first = match (frame.files.front(), frame.directories.front()) {
                (None, None) => continue,
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (Some(file), Some(directory)) => file.name() < directory.key.as_str(),
            };
            let found = if file_first {
                frame.files.pop_front().map(ChildEntry::File)
            } else {
                frame.directories.pop_front().map(ChildEntry::Directory)
            };
            let Some(found) = found else { continue };
            self.position.clone_from(&frame.base);
            self.position.push_str(match &found {
                ChildEntry::File(file) => file.name(),
                ChildEntry::Directory(directory) => directory.key.as_str(),
            });
            self.moved = true;
            self.frames.push(frame);
            if let Some(step) = self.visit(found) {
                return Ok(step);
            }
        }
    }

    /// The step to return for `found`, which is at the position, if any. Enters directories.
    fn visit(&mut self, found: ChildEntry<F>) -> Option<Step<F>> {
        let path = &self.position;
        let inside = path.starts_with(&self.prefix);
        if !inside && *path > self.prefix {
            self.frames.clear();
            return Some(Step::End);
        }
        if path.len() > PATH_BYTES_MAX {
            // No command creates a path this long. If one exists anyway, the caller must be told that the listing is
            // incomplete.
            self.frames.clear();
            let shown = path.floor_char_boundary(UNNAMEABLE_SHOWN_BYTES);
            return Some(Step::Unnameable(path.get(..shown).unwrap_or_default().to_owned()));
        }
        match found {
            ChildEntry::File(file) => inside.then_some(Step::File(file)),
            ChildEntry::Directory(Subdirectory { id, may_have_files, may_have_directories, .. }) => {
                let shown = self.directories && inside;
                let step = shown.then(|| Step::Directory(path.trim_end_matches('/').to_owned(), id));
                self.budget.rows = self.budget.rows.saturating_sub(u32::from(shown));
                let mut frame = Frame::new(id, path.clone(), Bound::From(String::new()));
                if !may_have_files {
                    frame.files_after = None;
                }
                let reads_directories = may_have_directories && (may_have_files || self.directories);
                if !reads_directories {
                    frame.directories_after = None;
                }
                self.frames.push(frame);
                step
            }
        }
    }

    /// Fetches the next file and the next directory of `frame`, if needed. Returns false if no more rows may be read.
    fn fill(&mut self, frame: &mut Frame<F>) -> rusqlite::Result<bool> {
        let lacks_files = frame.files.is_empty() && frame.files_after.is_some();
        let lacks_directories = frame.directories.is_empty() && frame.directories_after.is_some();
        if (lacks_files || lacks_directories) && self.budget.rows == 0 && self.moved {
            return Ok(false);
        }
        if frame.files.is_empty()
            && let Some(bound) = frame.files_after.take()
        {
            let rows: Vec<F> =
                self.start.files(self.connection, frame.source, &frame.base, &bound, ROWS_PER_FETCH.into())?;
            frame.files_after = self.charge(&rows, F::name);
            frame.files = rows.into();
        }
        if frame.directories.is_empty()
            && let Some(bound) = frame.directories_after.take()
        {
            let rows = self.directories(frame, &bound)?;
            frame.directories_after = self.charge(&rows, |directory| directory.key.as_str());
            frame.directories = rows.into();
        }
        Ok(true)
    }

    /// Charges `rows` to the budget. Returns where the next rows begin, if there may be more.
    fn charge<T>(&mut self, rows: &[T], name: impl Fn(&T) -> &str) -> Option<Bound> {
        let count = u32::try_from(rows.len()).unwrap_or(u32::MAX);
        self.budget.rows = self.budget.rows.saturating_sub(count.max(1));
        let full = count >= ROWS_PER_FETCH;
        rows.last().filter(|_| full).map(|last| Bound::After(name(last).to_owned()))
    }

    fn directories(&self, frame: &Frame<F>, bound: &Bound) -> rusqlite::Result<Vec<Subdirectory>> {
        if !self.start.view.is_live() {
            let select = |key, _, named: Named| {
                Ok(named.content.directory().map(|id| Subdirectory::with_unknown_content(key, id)))
            };
            let index = (Index::DirectoryPaths, frame.source);
            return self.start.view.scan(self.connection, index, bound, ROWS_PER_FETCH.into(), select);
        }
        if let Some(names) = self.start.visible.names_in(&frame.base) {
            let keys = names.into_iter().map(|name| (name, format!("{name}/"))).filter(|(_, key)| bound.admits(key));
            let find = |name, key| {
                tree::child(self.connection, frame.source, name)
                    .map(|id| Some(Subdirectory::with_unknown_content(key, id?)))
            };
            return keys.filter_map(|(name, key)| find(name, key).transpose()).take(ROWS_PER_FETCH as usize).collect();
        }
        let operator = bound.operator();
        let query = format!(
            "SELECT name || '/', directory_id, files_below > 0,
                 EXISTS (SELECT 1 FROM directories c WHERE c.parent_id = d.directory_id)
             FROM directories d WHERE parent_id = ?1 AND name || '/' {operator} ?2
             ORDER BY name || '/' LIMIT {ROWS_PER_FETCH}"
        );
        row::all(self.connection, &query, (sql(frame.source), bound.text()))
    }

    fn child(&self, parent: DirectoryId, base: &str, name: &str) -> rusqlite::Result<Option<DirectoryId>> {
        match self.start.visible.names_in(base).is_none_or(|names| names.contains(&name)) {
            true => self.start.view.child(self.connection, parent, name),
            false => Ok(None),
        }
    }
}

/// The files in `directory`, in order of name, at most `limit`, without the name `hidden`. Each entry's path holds only
/// its name.
fn files(
    connection: &Connection,
    directory: DirectoryId,
    bound: &Bound,
    hidden: &str,
    limit: u64,
) -> rusqlite::Result<Vec<Entry>> {
    let operator = bound.operator();
    connection
        .prepare_cached(&format!(
            "SELECT f.name, {FILE_COLUMNS} FROM files f CROSS JOIN versions v ON v.version_id = f.version_id {FILE_JOINS}
             WHERE f.directory_id = ?1 AND f.name {operator} ?2 AND f.name != ?4 ORDER BY f.name LIMIT ?3"
        ))?
        .query_map((sql(directory), bound.text(), sql(limit), hidden), |row| {
            Entry::read_file(connection, row.get(0)?, row, 1, None)
        })?
        .collect()
}

enum ChildEntry<F> {
    File(F),
    Directory(Subdirectory),
}

impl<F> Frame<F> {
    fn new(source: DirectoryId, base: String, from: Bound) -> Self {
        Self {
            source,
            base,
            files: VecDeque::new(),
            directories: VecDeque::new(),
            files_after: Some(from.clone()),
            directories_after: Some(from),
        }
    }
}
