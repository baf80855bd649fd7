//! Totals of everything below a directory, stored in its row: the number of files, their bytes, and upper bounds on the
//! length and depth of their paths.
//!
//! Invariants: `files` and `bytes` count the current files, even for directories in the trash. `files` includes the
//! directory [`markers`], which listings hide. Every change to a file or directory updates both in all ancestors, so
//! the cost of counting, deleting or moving a tree depends on its depth, not its size. A command with a
//! [`command_cache`] updates each ancestor once, so its queries must use [`of`] or first call
//! [`command_cache::write_totals`].
//!
//! `longest` and `deepest` are upper bounds: they grow with additions but do not shrink with removals. [`check_move`]
//! recomputes them if they would cause a move to be refused. No move therefore creates a path that is too long for a
//! request. A path that no longer exists can still cause a refusal if the tree exceeds the [`RowBudget`].

use common::ids::DirectoryId;
use common::path::{COMPONENT_BYTES_MAX, PATH_BYTES_MAX, RemotePath};
use proto::error::ErrorCode;
use raft_server::row::{self, amount, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::command_cache;
use crate::model::names::parent;
use crate::model::names::totals_change::Change;
use crate::model::schema::ROOT;

/// Maximum number of components in a path. Each may require writing a row.
pub(crate) const PATH_DEPTH_MAX: usize = 255;

/// How many directories, and how many files, a move may read to recompute bounds.
const ROWS_PER_MOVE_MAX: usize = if cfg!(test) { 100 } else { 10_000 };

/// The remaining read budget of a move. If the budget does not cover all directories, the move is checked against the
/// old bounds. If the budget does not cover all files, one of the unread files is assumed to have the longest allowed
/// name.
struct RowBudget {
    directories: usize,
    files: usize,
}

raft_server::row! {
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct SubtreeTotals in directories {
        /// Files, at any depth.
        pub(crate) files: u64 = files_below,
        pub(crate) bytes: u64 = bytes_below,
        /// Upper bound on the length of the paths below, in bytes, including one slash per component.
        pub(crate) longest: u64 = longest_below,
        /// Upper bound on the number of components in the paths below.
        pub(crate) deepest: u64 = deepest_below,
    }
}

impl SubtreeTotals {
    /// Returns the totals that a file named `name`, of size `bytes`, adds to its directory.
    pub(crate) const fn file(name: &str, bytes: u64) -> Self {
        Self { files: 1, bytes, ..Self::for_directory(name, Self::NOTHING) }
    }

    /// The totals that the directory `name` adds to its parent. `inside` holds the totals of its content.
    pub(crate) const fn for_directory(name: &str, inside: Self) -> Self {
        Self { longest: inside.longest + 1 + name.len() as u64, deepest: inside.deepest + 1, ..inside }
    }

    pub(crate) const NOTHING: Self = Self { files: 0, bytes: 0, longest: 0, deepest: 0 };

    /// Checks that every path below stays within the limits if the directory is at `path`.
    /// Errors: `Invalid`: a path may exceed them.
    pub(crate) fn check_fits_at(&self, path: &RemotePath) -> Result<(), Refusal> {
        let bytes = path.as_str().len() as u64 + self.longest;
        let depth = path.components().count() as u64 + self.deepest;
        if bytes <= PATH_BYTES_MAX as u64 && depth <= PATH_DEPTH_MAX as u64 {
            return Ok(());
        }
        Err(Refusal::invalid(
            ErrorCode::Path,
            format!(
                "what is in the directory would have paths of up to {bytes} bytes and {depth} components there; at most \
                 {PATH_BYTES_MAX} bytes and {PATH_DEPTH_MAX} components are allowed"
            ),
        )
        .hint("choose a place nearer to the bucket, or shorter names"))
    }
}

pub(crate) fn of(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<SubtreeTotals> {
    if let Some(change) = command_cache::with(connection, |cache| cache.deferred.totals.remove(&directory)).flatten() {
        change.write(connection, directory)?;
    }
    row::one(connection, "SELECT * FROM directories WHERE directory_id = ?1", [sql(directory)])
}

/// The number of directory markers at and below `directory`. Needs feature level `BROWSING`.
pub(crate) fn markers(connection: &Connection, directory: DirectoryId) -> rusqlite::Result<u64> {
    let query = "SELECT markers FROM marker_totals WHERE directory_id = ?1";
    Ok(row::first(connection, query, [sql(directory)])?.unwrap_or(0))
}

/// Checks that every path below `directory` stays within the limits if the directory is at `path`.
/// Errors: the outer error means that SQLite failed, and the inner error that a path would be too long.
pub(crate) fn check_move(
    connection: &Connection,
    directory: DirectoryId,
    path: &RemotePath,
) -> rusqlite::Result<Result<(), Refusal>> {
    let fits = of(connection, directory)?.check_fits_at(path);
    let room = (
        (PATH_BYTES_MAX as u64).saturating_sub(path.as_str().len() as u64),
        (PATH_DEPTH_MAX as u64).saturating_sub(path.components().count() as u64),
    );
    let mut rows = RowBudget { directories: ROWS_PER_MOVE_MAX, files: ROWS_PER_MOVE_MAX };
    if fits.is_ok() || !compute_bounds(connection, directory, room, &mut rows)? {
        return Ok(fits);
    }
    Ok(of(connection, directory)?.check_fits_at(path))
}

/// Recomputes the bounds of `directory` if they exceed `room` (the path length and depth that are still allowed).
/// Does the same for the subdirectories that cause the excess. Returns `false` if there are more such directories than
/// `rows` permits.
fn compute_bounds(
    connection: &Connection,
    directory: DirectoryId,
    room: (u64, u64),
    rows: &mut RowBudget,
) -> rusqlite::Result<bool> {
    let known = of(connection, directory)?;
    if known.longest <= room.0 && known.deepest <= room.1 {
        return Ok(true);
    }
    let directories: Vec<(DirectoryId, u64)> = row::all(
        connection,
        "SELECT directory_id, octet_length(name) FROM directories WHERE parent_id = ?1 LIMIT ?2",
        (sql(directory), sql(rows.directories as u64 + 1)),
    )?;
    let Some(left) = rows.directories.checked_sub(directories.len()) else {
        return Ok(false);
    };
    rows.directories = left;
    let (files, name_bytes): (u64, u64) = row::one(
        connection,
        "SELECT count(*), coalesce(max(bytes), 0) FROM
         (SELECT octet_length(name) AS bytes FROM files WHERE directory_id = ?1 LIMIT ?2)",
        (sql(directory), sql(rows.files as u64 + 1)),
    )?;
    let files = usize::try_from(files).unwrap_or(usize::MAX);
    let name_bytes = if files > rows.files { COMPONENT_BYTES_MAX as u64 } else { name_bytes };
    rows.files = rows.files.saturating_sub(files);
    let (mut longest, mut deepest) = if files == 0 { (0, 0) } else { ((1 + name_bytes).min(known.longest), 1) };
    for (child, name_bytes) in directories {
        let room = (room.0.saturating_sub(1 + name_bytes), room.1.saturating_sub(1));
        if !compute_bounds(connection, child, room, rows)? {
            return Ok(false);
        }
        let below = of(connection, child)?;
        longest = longest.max(below.longest + 1 + name_bytes);
        deepest = deepest.max(below.deepest + 1);
    }
    row::execute(
        connection,
        "UPDATE directories SET longest_below = ?2, deepest_below = ?3 WHERE directory_id = ?1",
        (sql(directory), sql(longest), sql(deepest)),
    )?;
    Ok(true)
}

/// Adds `more` to the totals of `directory` and of all directories above it.
pub(super) fn add(connection: &Connection, directory: DirectoryId, more: SubtreeTotals) -> rusqlite::Result<()> {
    let change =
        Change { files: amount(more.files)?, bytes: amount(more.bytes)?, longest: more.longest, deepest: more.deepest };
    update_totals(connection, directory, change)
}

/// Subtracts `less` from the totals of `directory` and of all directories above it.
pub(super) fn subtract(connection: &Connection, directory: DirectoryId, less: SubtreeTotals) -> rusqlite::Result<()> {
    let change = Change { files: -amount(less.files)?, bytes: -amount(less.bytes)?, longest: 0, deepest: 0 };
    update_totals(connection, directory, change)
}

/// Updates `directory` and its ancestors, one by one. For a recursive statement, SQLite would build three temporary
/// tables.
fn update_totals(connection: &Connection, mut directory: DirectoryId, mut change: Change) -> rusqlite::Result<()> {
    // The bounds of a directory cover those of its subdirectories, so the first one without a change ends the walk.
    while directory.get() != ROOT
        && change.has_effect_on(connection, directory)?
        && let Some((parent, name)) = parent::with_name(connection, directory)?
    {
        let deferred =
            command_cache::with(connection, |cache| cache.deferred.totals.entry(directory).or_default().merge(change));
        if deferred.is_none() {
            change.write(connection, directory)?;
        }
        directory = parent;
        change.longest += 1 + name.len() as u64;
        change.deepest += 1;
    }
    Ok(())
}
