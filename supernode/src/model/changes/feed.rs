//! The rows of the change feeds. Their tables are created with the first feed.
//!
//! Invariant: a feed has every change of its bucket above its floor, except for edits that a later edit has replaced.

use common::ids::{BucketId, VersionId};
use common::time::ClusterTime;
use prost::Message;
use proto::changes::v1::Change;
use proto::changes::v1::change::{Cause, Kind};
use raft_server::row::{self, Encoded, FromRow, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::model::access::key::{self, Secret};
use crate::model::schema;

/// The space that a row takes in addition to its record.
pub(super) const ROW_BYTES: u64 = 32;
pub(crate) const PAGE_BYTES_MAX: usize = 1 << 20;
/// Sequence numbers follow the wall clock where they can, so that they keep increasing after a rebuild. They are
/// nanoseconds like MinIO's, because a receiver may compare them with those from before a move.
const SEQUENCES_PER_MILLISECOND: u64 = 1_000_000;
/// Keeps a wrong clock from exhausting the sequence numbers.
const WALL_MILLIS_MAX: u64 = 1 << 42;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Feed in change_feeds {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) is_open: bool,
        pub(crate) secret: Secret,
        /// The sequence number of the newest change.
        pub(crate) head: u64,
        /// A reader whose position is below this number has missed changes.
        pub(crate) floor: u64,
        pub(crate) bytes: u64,
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Recorded {
    pub(crate) sequence: u64,
    pub(crate) at: ClusterTime,
    pub(crate) change: Change,
}

pub(in crate::model) fn tables_exist(tables: &Connection) -> rusqlite::Result<bool> {
    schema::has_table(tables, "change_feeds")
}

fn select(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Feed>> {
    row::first(tables, "SELECT * FROM change_feeds WHERE bucket_id = ?1", [sql(bucket)])
}

/// Also finds a closed feed.
pub(super) fn find(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Feed>> {
    if tables_exist(tables)? { select(tables, bucket) } else { Ok(None) }
}

/// Returns `None` unless the bucket records its changes.
pub(crate) fn of_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Feed>> {
    Ok(find(tables, bucket)?.filter(|feed| feed.is_open))
}

/// The feed of a bucket whose settings say that it has one.
pub(in crate::model) fn referenced(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Feed> {
    select(tables, bucket)?.ok_or_else(|| unreadable("a bucket records its changes, but has no feed"))
}

pub(super) fn all(tables: &Connection) -> rusqlite::Result<Vec<Feed>> {
    if !tables_exist(tables)? {
        return Ok(Vec::new());
    }
    row::all(tables, "SELECT * FROM change_feeds ORDER BY bucket_id", [])
}

pub(crate) fn total_bytes(tables: &Connection) -> rusqlite::Result<u64> {
    Ok(all(tables)?.iter().map(|feed| feed.bytes).sum())
}

/// Up to `limit` changes above both `after` and the floor. The page ends early at [`PAGE_BYTES_MAX`].
pub(crate) fn read_after(tables: &Connection, feed: &Feed, after: u64, limit: u32) -> rusqlite::Result<Vec<Recorded>> {
    let mut statement = tables.prepare_cached(
        "SELECT sequence, recorded_millis, record FROM changes WHERE bucket_id = ?1 AND sequence > ?2
         ORDER BY sequence LIMIT ?3",
    )?;
    let mut rows = statement.query((sql(feed.bucket), sql(after.max(feed.floor)), limit))?;
    let mut page = Vec::new();
    let mut bytes = 0;
    while bytes < PAGE_BYTES_MAX
        && let Some(row) = rows.next()?
    {
        let (sequence, at, Encoded::<Change>(change)) = FromRow::from_row(row)?;
        bytes += change.encoded_len();
        page.push(Recorded { sequence, at, change });
    }
    Ok(page)
}

/// Opens or closes the feed of `bucket`. Either one discards its changes, and expires its cursors. `revision` is that
/// of the bucket's settings.
pub(in crate::model) fn reset(
    tables: &Connection,
    bucket: BucketId,
    is_open: bool,
    revision: u64,
) -> rusqlite::Result<()> {
    if !tables_exist(tables)? {
        schema::create_change_tables(tables)?;
    }
    // Applying a command has no source of randomness, but the key that signs tickets is random and secret.
    let seed = key::all(tables)?.into_iter().next().map_or_else(|| Secret(Default::default()), |seed| seed.secret);
    let secret = derive(&seed, &[bucket.get(), revision, raft_server::recovery::TIMELINE.get(tables)?]);
    let (head, bytes) = select(tables, bucket)?.map_or((0, 0), |feed| (feed.head, feed.bytes));
    Feed { bucket, is_open, secret, head, floor: head, bytes }.replace(tables)
}

/// Expires all cursors, because their holders may have seen changes that the group has lost.
pub(in crate::model) fn start_timeline(tables: &Connection, first_id: u64) -> rusqlite::Result<()> {
    for feed in all(tables)? {
        Feed { secret: derive(&feed.secret, &[first_id]), ..feed }.replace(tables)?;
    }
    Ok(())
}

fn derive(secret: &Secret, numbers: &[u64]) -> Secret {
    let mut hasher = blake3::Hasher::new_derive_key("dbfs change feed cursors");
    hasher.update(secret.0.as_slice());
    for number in numbers {
        hasher.update(&number.to_le_bytes());
    }
    Secret((*hasher.finalize().as_bytes()).into())
}

impl Feed {
    /// Stores the row, or removes that of a closed and empty feed.
    pub(super) fn replace(&self, tables: &Connection) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM change_feeds WHERE bucket_id = ?1", [sql(self.bucket)])?;
        if self.is_open || self.bytes > 0 { self.insert(tables) } else { Ok(()) }
    }

    pub(in crate::model) fn append(
        mut self,
        tables: &Connection,
        now: ClusterTime,
        changes: impl Iterator<Item = rusqlite::Result<Change>>,
    ) -> rusqlite::Result<()> {
        let mut insert = tables.prepare_cached(
            "INSERT INTO changes (bucket_id, sequence, recorded_millis, edited_version, record)
             VALUES (?1, ?2, ?3, ?4, ?5)",
        )?;
        for change in changes {
            let change = change?;
            let is_edit = change.kind() == Kind::Modified && change.cause() == Cause::Edit;
            let edited_version = is_edit.then_some(change.version);
            let record = change.encode_to_vec();
            self.head = (self.head + 1).max(change.wall_millis.min(WALL_MILLIS_MAX) * SEQUENCES_PER_MILLISECOND);
            self.bytes += ROW_BYTES + record.len() as u64;
            insert.execute((sql(self.bucket), sql(self.head), sql(now), sql(edited_version), record))?;
        }
        self.store_totals(tables)
    }

    /// Removes the change that has made `version`, if that was an edit.
    pub(in crate::model) fn forget_edit(mut self, tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
        let statement = "DELETE FROM changes INDEXED BY changes_by_edit WHERE bucket_id = ?1 AND edited_version = ?2
                         RETURNING length(record)";
        for length in row::all::<u64>(tables, statement, (sql(self.bucket), sql(version)))? {
            self.bytes = self.bytes.saturating_sub(ROW_BYTES + length);
        }
        self.store_totals(tables)
    }

    fn store_totals(&self, tables: &Connection) -> rusqlite::Result<()> {
        let statement = "UPDATE change_feeds SET head = ?2, bytes = ?3 WHERE bucket_id = ?1";
        row::execute(tables, statement, (sql(self.bucket), sql(self.head), sql(self.bytes)))
    }
}
