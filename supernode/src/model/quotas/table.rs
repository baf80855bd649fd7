//! Rows of the quotas of directories. Works at every feature level.
//!
//! A row belongs to the id of its directory. It therefore follows renames, goes to the trash and returns with the
//! directory, and is deleted with it. The usage is not stored here: it is the directory's totals.

use common::ids::{BucketId, DirectoryId};
use proto::quota_room::Amount;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::directory_quota::{DirectoryQuota, Limits};
use crate::model::names::{parent, subtree_totals};
use crate::model::schema::{ROOT, TRASH};
use crate::model::upgrade::added::AddedAt;
use crate::model::{command_cache, levels};

const TABLES: AddedAt = AddedAt(levels::DIRECTORY_QUOTAS);

/// In a bucket with up to this many quotas, one lookup tells which directories have one.
const FEW_MAX: usize = if cfg!(test) { 3 } else { 64 };
/// The most quotas that the metrics look at (P10).
const COUNTED_MAX: u32 = 100_000;

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    struct QuotaRow in directory_quotas {
        directory: DirectoryId = directory_id,
        bucket: BucketId = bucket_id,
        limit_bytes: Option<u64>,
        limit_files: Option<u64>,
    }
}

impl QuotaRow {
    const fn limits(self) -> Limits {
        Limits { bytes: self.limit_bytes, files: self.limit_files }
    }

    /// The path is empty.
    fn with_usage(self, tables: &Connection) -> rusqlite::Result<DirectoryQuota> {
        let used = usage(tables, self.directory)?;
        Ok(DirectoryQuota { directory: self.directory, path: String::new(), limits: self.limits(), used })
    }
}

/// The directories of `bucket` that have a quota. If the result has more than [`FEW_MAX`], it is incomplete.
fn limited_directories(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Vec<DirectoryId>> {
    let query = "SELECT directory_id FROM directory_quotas WHERE bucket_id = ?1 ORDER BY directory_id LIMIT +?2";
    let read = || TABLES.all(tables, query, (sql(bucket), FEW_MAX as u32 + 1));
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.limited_directories, &bucket, read)
}

pub(crate) fn exists_in(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    Ok(!limited_directories(tables, bucket)?.is_empty())
}

/// The limits of the directory itself.
pub(crate) fn limits(tables: &Connection, directory: DirectoryId) -> rusqlite::Result<Limits> {
    let query = "SELECT * FROM directory_quotas WHERE directory_id = ?1";
    Ok(TABLES.first(tables, query, [sql(directory)])?.map(QuotaRow::limits).unwrap_or_default())
}

/// Whether `directory` itself, which is in `bucket`, has a quota.
pub(crate) fn is_limited(tables: &Connection, bucket: BucketId, directory: DirectoryId) -> rusqlite::Result<bool> {
    Ok(exists_in(tables, bucket)? && !limits(tables, directory)?.is_empty())
}

/// The current files below `directory`. Needs feature level `BROWSING`.
pub(crate) fn usage(tables: &Connection, directory: DirectoryId) -> rusqlite::Result<Amount> {
    let totals = subtree_totals::of(tables, directory)?;
    Ok(Amount { bytes: totals.bytes, files: totals.files.saturating_sub(subtree_totals::markers(tables, directory)?) })
}

/// The quotas that limit the entries of the live `directory` in `bucket`: its own and its ancestors', innermost first.
pub(crate) fn above(
    tables: &Connection,
    bucket: BucketId,
    directory: DirectoryId,
) -> rusqlite::Result<Vec<DirectoryQuota>> {
    let limited = limited_directories(tables, bucket)?;
    let mut quotas = Vec::new();
    if limited.is_empty() {
        return Ok(quotas);
    }
    let ancestry = Ancestry::of(tables, directory)?;
    for (depth, step) in ancestry.steps.iter().enumerate() {
        if limited.len() <= FEW_MAX && !limited.contains(&step.directory) {
            continue;
        }
        let limits = limits(tables, step.directory)?;
        if !limits.is_empty() {
            let used = usage(tables, step.directory)?;
            quotas.push(DirectoryQuota { directory: step.directory, path: ancestry.path(depth), limits, used });
        }
    }
    Ok(quotas)
}

/// The quotas of `bucket` outside its trash, in order of path.
pub(crate) fn of_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Vec<DirectoryQuota>> {
    let rows: Vec<QuotaRow> =
        TABLES.all(tables, "SELECT * FROM directory_quotas WHERE bucket_id = ?1", [sql(bucket)])?;
    let mut quotas = Vec::new();
    for row in rows {
        let ancestry = Ancestry::of(tables, row.directory)?;
        if ancestry.is_live {
            quotas.push(DirectoryQuota { path: ancestry.path(0), ..row.with_usage(tables)? });
        }
    }
    quotas.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(quotas)
}

/// The directories with a quota that lie below the live `directory` in `bucket`.
pub(crate) fn below(
    tables: &Connection,
    bucket: BucketId,
    directory: DirectoryId,
) -> rusqlite::Result<Vec<DirectoryId>> {
    let rows: Vec<QuotaRow> =
        TABLES.all(tables, "SELECT * FROM directory_quotas WHERE bucket_id = ?1", [sql(bucket)])?;
    let mut below = Vec::new();
    for row in rows.into_iter().filter(|row| row.directory != directory) {
        if Ancestry::of(tables, row.directory)?.contains(directory) {
            below.push(row.directory);
        }
    }
    Ok(below)
}

/// Includes the quotas in the trash.
pub(crate) fn count_in(tables: &Connection, bucket: BucketId) -> rusqlite::Result<u64> {
    TABLES.one(tables, "SELECT count(*) FROM directory_quotas WHERE bucket_id = ?1", [sql(bucket)])
}

/// The number of live directories that have used more than 90 % of a limit.
pub(crate) fn count_nearly_full(tables: &Connection) -> rusqlite::Result<u64> {
    let query = "SELECT * FROM directory_quotas WHERE directory_id > 0 ORDER BY directory_id LIMIT ?1";
    let rows: Vec<QuotaRow> = TABLES.all(tables, query, [COUNTED_MAX])?;
    let mut count = 0;
    for row in rows {
        count += u64::from(row.with_usage(tables)?.is_nearly_full() && Ancestry::of(tables, row.directory)?.is_live);
    }
    Ok(count)
}

/// Replaces the limits of `directory`. Does nothing below level `DIRECTORY_QUOTAS`.
pub(crate) fn set(
    tables: &Connection,
    bucket: BucketId,
    directory: DirectoryId,
    limits: Limits,
) -> rusqlite::Result<()> {
    if !TABLES.exist(tables)? {
        return Ok(());
    }
    row::execute(tables, "DELETE FROM directory_quotas WHERE directory_id = ?1", [sql(directory)])?;
    if limits.is_empty() {
        return Ok(());
    }
    command_cache::with(tables, |cache| cache.buckets.limited_directories.remove(&bucket));
    QuotaRow { directory, bucket, limit_bytes: limits.bytes, limit_files: limits.files }.insert(tables)
}

/// A directory and its ancestors, innermost first.
pub(crate) struct Ancestry {
    steps: Vec<Step>,
    /// False in the trash, and for a directory that has been removed.
    is_live: bool,
}

struct Step {
    directory: DirectoryId,
    name: String,
}

impl Ancestry {
    pub(crate) fn of(tables: &Connection, mut directory: DirectoryId) -> rusqlite::Result<Self> {
        let mut steps = Vec::new();
        while ![ROOT, TRASH].contains(&directory.get())
            && let Some((parent, name)) = parent::with_name(tables, directory)?
        {
            steps.push(Step { directory, name });
            directory = parent;
        }
        Ok(Self { steps, is_live: directory.get() == ROOT })
    }

    pub(crate) fn contains(&self, directory: DirectoryId) -> bool {
        self.steps.iter().any(|step| step.directory == directory)
    }

    /// The path of the ancestor that is `depth` steps up.
    fn path(&self, depth: usize) -> String {
        self.steps.iter().skip(depth).rev().flat_map(|step| ["/", step.name.as_str()]).collect()
    }
}
