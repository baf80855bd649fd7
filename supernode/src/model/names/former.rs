//! The directories and hard links that have left their paths. A restore needs them, because the trash and the history
//! know only the path of a file, and may outlast its directories. Works at every feature level.
//!
//! Invariant (P8): a row is removed some days after nothing below its path can be restored any more. Each insertion
//! checks more old rows than it adds.
//!
//! Invariant (P9, P10): the rows of one owner are bounded. Beyond the limit, the oldest are evicted, and a restore that
//! may have needed one of them creates private parents, or reports that files are missing.

use std::time::Duration;

use common::ids::{BucketId, Digest, DirectoryId, UserId};
use common::time::ClusterTime;
use proto::metadata::MODE;
use proto::names_log::v1::{Metadata, MetadataList};
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::model::access::user;
use crate::model::buckets::bucket::Bucket;
use crate::model::names::{history, tree};
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::added::AddedAt;
use crate::model::{counter, levels};

const TABLES: AddedAt = AddedAt(levels::FULL_RESTORES);
const CHECK_PERIOD: Duration = Duration::from_secs(24 * 3600);
const CHECKS_PER_INSERTION: u32 = 3;
/// The earlier paths of an expiring directory for which its subdirectories are recorded (P10).
const PATHS_MAX: u32 = 4;
/// The weight by which the rows of an owner may exceed that owner's entries. A row weighs 1, plus 1 per KiB.
const EXTRA_WEIGHT_MAX: u64 = if cfg!(test) { 400 } else { 1_000_000 };
/// More than the weight of any row.
const EVICTIONS_PER_INSERTION: u32 = 32;

/// A point in the order of deletions: the latest id of a trash item, and the latest sequence number of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeletionPoint {
    pub(crate) trash_id: u64,
    pub(crate) sequence: u64,
}

impl DeletionPoint {
    const FIRST: Self = Self { trash_id: 0, sequence: 0 };

    pub(crate) fn now(tables: &Connection) -> rusqlite::Result<Self> {
        Ok(Self { trash_id: counter::TRASH.get(tables)?, sequence: counter::HISTORY.get(tables)? })
    }
}

/// The point just before a deletion. Removing an empty directory does not advance the [`DeletionPoint`], so it has a
/// time too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Start {
    pub(crate) moment: DeletionPoint,
    pub(crate) time: ClusterTime,
}

/// The state of the tree from which an entry is restored.
#[derive(Clone, Copy)]
pub(crate) enum Past {
    /// When the trash item with this id was deleted.
    Trash(u64),
    /// When the row with this sequence number entered the history.
    History(u64),
    Snapshot(View),
    /// The entry goes to another path, so its parents are new directories.
    Elsewhere,
}

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Former in former_entries {
        bucket: BucketId = bucket_id,
        /// The path below the bucket.
        key: String,
        /// The bucket's owner when the entry left.
        owner: UserId,
        /// The [`DeletionPoint`] at which the entry left.
        trash_id: u64,
        sequence: u64,
        left: ClusterTime = left_millis,
        check: ClusterTime = check_millis,
        /// The newest trash item that may need the row. `None` until a check finds no history below the path.
        horizon: Option<u64>,
        /// `None` for a hard link.
        directory: Option<DirectoryId> = directory_id,
        is_moved: bool,
        /// Only for a hard link.
        pub(crate) digest: Option<Digest>,
        pub(crate) metadata: Encoded<MetadataList>,
    }
}

/// An entry that leaves its path.
pub(crate) enum Departure {
    Deleted(DirectoryId, MetadataList),
    Moved(DirectoryId, MetadataList),
    /// A name whose version is discarded, because its file has other names.
    Link {
        file: u64,
        digest: Digest,
    },
}

/// A directory as it was.
pub(crate) struct Original {
    /// `None` if its row may have been evicted.
    pub(crate) id: Option<DirectoryId>,
    pub(crate) metadata: MetadataList,
}

impl Original {
    /// Counts as inherited, so that a merge with the real directory keeps that one's attributes.
    fn private() -> Self {
        let entries = vec![Metadata { key: MODE.to_owned(), value: "0700".to_owned() }];
        Self { id: None, metadata: MetadataList { entries, inherited: true, ..MetadataList::default() } }
    }
}

/// Call this after the entry and its content have left `key`.
pub(in crate::model) fn record(
    tables: &Connection,
    now: ClusterTime,
    bucket: &Bucket,
    key: String,
    departure: Departure,
) -> rusqlite::Result<()> {
    if !TABLES.exist(tables)? {
        return Ok(());
    }
    let is_moved = matches!(departure, Departure::Moved(..));
    let (directory, digest, metadata) = match departure {
        Departure::Deleted(id, metadata) | Departure::Moved(id, metadata) => (Some(id), None, metadata),
        Departure::Link { file, digest } => {
            (None, Some(digest), MetadataList { linked_file: file, ..MetadataList::default() })
        }
    };
    let DeletionPoint { trash_id, sequence } = DeletionPoint::now(tables)?;
    let check = now + CHECK_PERIOD;
    let metadata = Encoded(metadata);
    Former {
        bucket: bucket.id,
        key,
        owner: bucket.owner,
        trash_id,
        sequence,
        left: now,
        check,
        horizon: None,
        directory,
        is_moved,
        digest,
        metadata,
    }
    .add(tables, now)
}

/// Call this before the directory `id` expires from the trash, where it is `name` in `parent`.
pub(in crate::model) fn record_expiry(
    tables: &Connection,
    now: ClusterTime,
    parent: DirectoryId,
    name: &str,
    id: DirectoryId,
) -> rusqlite::Result<()> {
    let query = "SELECT * FROM former_entries WHERE directory_id = ?1
                 ORDER BY trash_id DESC, sequence DESC, key DESC LIMIT ?2";
    for above in TABLES.all::<Former>(tables, query, (sql(parent), PATHS_MAX))? {
        let key = format!("{}/{name}", above.key);
        let row = Former { key, directory: Some(id), metadata: Encoded(tree::metadata(tables, id)?), ..above };
        if row.has_history(tables)? || row.has_trash(tables, row.trash_id.saturating_sub(1))? {
            row.add(tables, now)?;
        }
    }
    Ok(())
}

impl Former {
    pub(crate) const fn moment(&self) -> DeletionPoint {
        DeletionPoint { trash_id: self.trash_id, sequence: self.sequence }
    }

    /// If nothing was deleted since the last row of the path, that row describes the parent of all deleted files.
    fn add(&self, tables: &Connection, now: ClusterTime) -> rusqlite::Result<()> {
        let statement = "UPDATE former_entries SET left_millis = ?5, horizon = NULL
                         WHERE bucket_id = ?1 AND key = ?2 AND trash_id = ?3 AND sequence = ?4";
        let values = (sql(self.bucket), &self.key, sql(self.trash_id), sql(self.sequence), sql(self.left));
        if tables.prepare_cached(statement)?.execute(values)? == 0 {
            self.insert(tables)?;
        }
        let query = "SELECT * FROM former_entries WHERE check_millis <= ?1
                     ORDER BY check_millis, bucket_id, key, trash_id, sequence LIMIT ?2";
        let due = row::all::<Self>(tables, query, (sql(now), CHECKS_PER_INSERTION))?;
        due.into_iter().try_for_each(|row| row.review(tables, now))?;
        evict_excess(tables, self.owner)
    }

    fn remove(&self, tables: &Connection) -> rusqlite::Result<()> {
        let statement =
            "DELETE FROM former_entries WHERE bucket_id = ?1 AND key = ?2 AND trash_id = ?3 AND sequence = ?4";
        row::execute(tables, statement, (sql(self.bucket), &self.key, sql(self.trash_id), sql(self.sequence)))
    }

    /// Versions move from the history to the trash, so the horizon is set only when the history is gone.
    fn review(self, tables: &Connection, now: ClusterTime) -> rusqlite::Result<()> {
        self.remove(tables)?;
        let check = now + CHECK_PERIOD;
        if self.has_history(tables)? {
            return Self { check, horizon: None, ..self }.insert(tables);
        }
        let horizon = self.horizon.unwrap_or(counter::TRASH.get(tables)?);
        if self.has_trash(tables, horizon)? {
            Self { check, horizon: Some(horizon), ..self }.insert(tables)?;
        }
        Ok(())
    }

    fn has_history(&self, tables: &Connection) -> rusqlite::Result<bool> {
        let prefix = format!("{}/", self.key);
        Ok(history::first_key(tables, self.bucket, &prefix)?.is_some_and(|key| key.starts_with(&prefix)))
    }

    fn has_trash(&self, tables: &Connection, id_max: u64) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM trash WHERE bucket_id = ?1 AND path != '' AND trash_id <= ?2)";
        row::one(tables, query, (sql(self.bucket), sql(id_max)))
    }

    fn into_original(self) -> Option<Original> {
        Some(Original { id: Some(self.directory?), metadata: self.metadata.0 })
    }
}

/// Evicts the oldest rows of `owner` while they exceed the limit.
fn evict_excess(tables: &Connection, owner: UserId) -> rusqlite::Result<()> {
    let oldest = "SELECT * FROM former_entries WHERE owner = ?1 ORDER BY trash_id, sequence, bucket_id, key LIMIT 1";
    let note = "INSERT INTO former_evictions SELECT bucket_id, ?2, ?3 FROM buckets WHERE bucket_id = ?1
                ON CONFLICT (bucket_id) DO UPDATE SET trash_id = max(trash_id, ?2), sequence = max(sequence, ?3)";
    for _ in 0..EVICTIONS_PER_INSERTION {
        let weight: Option<u64> =
            row::first(tables, "SELECT weight FROM former_totals WHERE owner = ?1", [sql(owner)])?;
        let excess = weight.unwrap_or(0).saturating_sub(EXTRA_WEIGHT_MAX);
        if excess == 0 || excess <= user::by_id(tables, owner)?.map_or(0, |it| it.entries) {
            break;
        }
        let Some(evicted) = row::first::<Former>(tables, oldest, [sql(owner)])? else { break };
        evicted.remove(tables)?;
        row::execute(tables, note, (sql(evicted.bucket), sql(evicted.trash_id), sql(evicted.sequence)))?;
    }
    Ok(())
}

/// Whether a row of `bucket` from `since` or later was evicted.
pub(crate) fn has_evicted(tables: &Connection, bucket: BucketId, since: DeletionPoint) -> rusqlite::Result<bool> {
    let query =
        "SELECT EXISTS (SELECT 1 FROM former_evictions WHERE bucket_id = ?1 AND trash_id >= ?2 AND sequence >= ?3)";
    row::one(tables, query, (sql(bucket), sql(since.trash_id), sql(since.sequence)))
}

/// The first key at or after `from` that has a row.
pub(crate) fn first_key(tables: &Connection, bucket: BucketId, from: &str) -> rusqlite::Result<Option<String>> {
    let query = "SELECT key FROM former_entries WHERE bucket_id = ?1 AND key >= ?2 ORDER BY key LIMIT 1";
    row::first(tables, query, (sql(bucket), from))
}

/// The last entry that left `key` before the trash item `before_id`, if it was deleted at or after `since`.
pub(crate) fn deleted(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    since: Start,
    before_id: u64,
) -> rusqlite::Result<Option<Former>> {
    let last = last(tables, bucket, key, before_id)?;
    Ok(last.filter(|row| !row.is_moved && row.moment() >= since.moment && row.left >= since.time))
}

fn last(tables: &Connection, bucket: BucketId, key: &str, before_id: u64) -> rusqlite::Result<Option<Former>> {
    let query = "SELECT * FROM former_entries WHERE bucket_id = ?1 AND key = ?2 AND trash_id < ?3
                 ORDER BY trash_id DESC, sequence DESC LIMIT 1";
    row::first(tables, query, (sql(bucket), key, sql(before_id)))
}

/// The directories that the nested `names` in `bucket` stood for in the `past`, where they are known.
pub(crate) fn originals(
    tables: &Connection,
    bucket: &Bucket,
    names: &[&str],
    past: Past,
) -> rusqlite::Result<Vec<Option<Original>>> {
    let (view, since) = match past {
        Past::Trash(trash_id) => (View::LIVE, Some(DeletionPoint { trash_id, sequence: 0 })),
        Past::History(sequence) => (View::LIVE, Some(DeletionPoint { trash_id: 0, sequence })),
        Past::Snapshot(view) => (view, None),
        Past::Elsewhere => return Ok(Vec::new()),
    };
    let mut found = Vec::new();
    let mut above = Some(bucket.directory);
    // When an ancestor left its path. Rows from after that describe the children of another directory.
    let mut end = DeletionPoint { trash_id: NUMBER_MAX, sequence: NUMBER_MAX };
    let mut key = String::new();
    for name in names {
        key = if key.is_empty() { (*name).to_owned() } else { format!("{key}/{name}") };
        let next = since.map(|since| first_since(tables, bucket.id, &key, since)).transpose()?.flatten();
        let child = above.map(|above| view.child(tables, above, name)).transpose()?.flatten();
        let original = match (next, child) {
            (Some(row), _) if row.moment() <= end || child.is_none() => {
                end = end.min(row.moment());
                row.into_original()
            }
            (_, Some(id)) => {
                Some(Original { id: Some(id), metadata: view.directory(tables, id)?.metadata.unwrap_or_default() })
            }
            // A version may have entered the trash from the history, after its directory was deleted.
            _ if since.is_some() => last(tables, bucket.id, &key, NUMBER_MAX)?.and_then(Former::into_original),
            _ => None,
        };
        above = original.as_ref().and_then(|original| original.id);
        // If no row was found, any evicted one may have been the right one.
        let needed = since.map(|since| if original.is_some() { since } else { DeletionPoint::FIRST });
        let is_doubtful = needed.map_or(Ok(false), |needed| has_evicted(tables, bucket.id, needed))?;
        found.push(if is_doubtful { Some(Original::private()) } else { original });
    }
    Ok(found)
}

fn first_since(
    tables: &Connection,
    bucket: BucketId,
    key: &str,
    since: DeletionPoint,
) -> rusqlite::Result<Option<Former>> {
    let query = "SELECT * FROM former_entries WHERE bucket_id = ?1 AND key = ?2 AND trash_id >= ?3 AND sequence >= ?4
                 AND digest IS NULL ORDER BY trash_id, sequence LIMIT 1";
    row::first(tables, query, (sql(bucket), key, sql(since.trash_id), sql(since.sequence)))
}
