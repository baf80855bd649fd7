//! Rows of snapshots.

use common::ids::{BucketId, DirectoryId, UserId};
use common::time::ClusterTime;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::{command_cache, counter};

const TABLES: AddedAt = AddedAt(old_levels::SNAPSHOTS);

/// The highest [`Snapshot::slot`]. The live tree has slot 0.
pub(crate) const SLOT_MAX: u32 = 1023;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Snapshot in snapshots {
        /// Later snapshots have higher ids.
        pub(crate) id: u64 = snapshot_id,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) name: String,
        pub(crate) slot: u32,
        /// Empty if a user took it.
        pub(crate) period: String,
        pub(crate) user: Option<UserId> = user_id,
        pub(crate) created_wall_millis: u64,
        /// Only this time decides when the lock ends (P7).
        pub(crate) locked_until: ClusterTime = locked_until_millis,
        pub(crate) locked_until_wall_millis: u64,
    }
}

/// Selects the live tree or a snapshot. `view.rs` has the queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct View {
    /// The id of the snapshot. The live tree sorts after all snapshots.
    pub(crate) id: u64,
    /// See [`Snapshot::slot`].
    pub(crate) slot: u32,
}

impl View {
    pub(crate) const LIVE: Self = Self { id: NUMBER_MAX, slot: 0 };

    pub(crate) const fn of(snapshot: &Snapshot) -> Self {
        Self { id: snapshot.id, slot: snapshot.slot }
    }

    pub(crate) const fn is_live(self) -> bool {
        self.id == NUMBER_MAX
    }
}

/// The snapshots of `bucket`, oldest first.
pub(crate) fn of_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Vec<Snapshot>> {
    row::all(
        tables,
        "SELECT * FROM snapshots WHERE bucket_id = ?1 AND name IS NOT NULL ORDER BY snapshot_id",
        [sql(bucket)],
    )
}

pub(crate) fn by_name(tables: &Connection, bucket: BucketId, name: &str) -> rusqlite::Result<Option<Snapshot>> {
    TABLES.first(tables, "SELECT * FROM snapshots WHERE name = ?1 AND bucket_id = ?2", (name, sql(bucket)))
}

/// The snapshot that has `slot` in the bucket of `directory`, which may be removed by now. Works at every level.
pub(crate) fn by_slot(tables: &Connection, directory: DirectoryId, slot: u32) -> rusqlite::Result<Option<Snapshot>> {
    let query = "SELECT * FROM snapshots WHERE slot = ?2 AND name IS NOT NULL AND bucket_id = coalesce(
                     (SELECT bucket_id FROM directories WHERE directory_id = ?1),
                     (SELECT bucket_id FROM saved_entries CROSS JOIN snapshots USING (snapshot_id) WHERE child_id = ?1))";
    TABLES.first(tables, query, (sql(directory), slot))
}

/// The newest snapshot of `bucket` whose id is at most `id_max`.
pub(crate) fn newest(tables: &Connection, bucket: BucketId, id_max: u64) -> rusqlite::Result<Option<Snapshot>> {
    let query = "SELECT * FROM snapshots WHERE bucket_id = ?1 AND snapshot_id <= ?2 AND name IS NOT NULL
                 ORDER BY snapshot_id DESC LIMIT 1";
    TABLES.first(tables, query, (sql(bucket), sql(id_max)))
}

/// Works at every feature level.
pub(crate) fn exists_in(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let read = || Ok(newest(tables, bucket, NUMBER_MAX)?.is_some());
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.has_snapshots, &bucket, read)
}

/// The ids from `first` up to but not including `end`, with those of deleted snapshots.
pub(crate) fn ids(tables: &Connection, bucket: BucketId, first: u64, end: u64) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT snapshot_id FROM snapshots WHERE bucket_id = ?1 AND snapshot_id >= ?2 AND snapshot_id < ?3";
    row::all(tables, query, (sql(bucket), sql(first), sql(end)))
}

pub(crate) struct NewSnapshot<'a> {
    pub(crate) bucket: BucketId,
    /// `None` if the schedule takes it.
    pub(crate) user: Option<UserId>,
    pub(crate) name: &'a str,
    /// Empty if a user takes it.
    pub(crate) period: &'a str,
    pub(crate) wall_millis: u64,
}

/// Takes a snapshot. `others` are those of the bucket, and must leave a slot free. A taken name gets a number.
pub(crate) fn insert(tables: &Connection, others: &[Snapshot], new: NewSnapshot<'_>) -> rusqlite::Result<Snapshot> {
    let NewSnapshot { bucket, user, name, period, wall_millis } = new;
    let names = (1..).map(|number| if number == 1 { name.to_owned() } else { format!("{name}-{number}") });
    let name = names.into_iter().find(|name| others.iter().all(|other| other.name != *name)).unwrap_or_default();
    // Slots rotate, so that the mount of a deleted snapshot does not show the next one.
    let id = counter::SNAPSHOT.next(tables)?;
    let mut slots = (id..).map(|number| (number % u64::from(SLOT_MAX)) as u32 + 1).take(SLOT_MAX as usize);
    let slot = slots.find(|slot| others.iter().all(|other| other.slot != *slot)).unwrap_or(SLOT_MAX);
    let snapshot = Snapshot {
        id,
        bucket,
        name,
        slot,
        period: period.to_owned(),
        user,
        created_wall_millis: wall_millis,
        locked_until: ClusterTime::default(),
        locked_until_wall_millis: 0,
    };
    snapshot.insert(tables).map(|()| snapshot)
}

pub(crate) fn store_lock(tables: &Connection, snapshot: &Snapshot) -> rusqlite::Result<()> {
    let statement =
        "UPDATE snapshots SET locked_until_millis = ?2, locked_until_wall_millis = ?3 WHERE snapshot_id = ?1";
    row::execute(
        tables,
        statement,
        (sql(snapshot.id), sql(snapshot.locked_until), sql(snapshot.locked_until_wall_millis)),
    )
}

/// Frees the name of a snapshot. [`super::held::hand_over`] removes the rest later.
pub(crate) fn delete(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE snapshots SET name = NULL WHERE snapshot_id = ?1", [sql(id)])
}

/// The oldest deleted snapshot of `bucket` that still has a row.
pub(crate) fn first_deleted(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<u64>> {
    let query = "SELECT snapshot_id FROM snapshots WHERE name IS NULL AND bucket_id = ?1 ORDER BY snapshot_id LIMIT 1";
    row::first(tables, query, [sql(bucket)])
}

pub(crate) fn buckets_with_deleted(tables: &Connection) -> rusqlite::Result<Vec<BucketId>> {
    row::all(tables, "SELECT DISTINCT bucket_id FROM snapshots WHERE name IS NULL", [])
}

pub(super) fn remove(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM snapshots WHERE snapshot_id = ?1", [sql(id)])
}
