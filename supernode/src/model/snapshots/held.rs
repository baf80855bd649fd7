//! The versions that only snapshots hold.
//!
//! Invariant (P6): a version is not released while a saved entry refers to it. It keeps its row, so replication, drains
//! and tiers treat it like any other version, and it counts against quotas. If a copy shares its content, it is
//! retained for that copy instead (`model/versions/extents.rs`), so that a restored file does not count twice.

use common::ids::{BucketId, VersionId};
use proto::names::v1::SnapshotStatus;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::model::snapshots::saved::{self, Saved};
use crate::model::snapshots::snapshot::{self, Snapshot};
use crate::model::trash::trash_item;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::edited;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::SNAPSHOTS);

/// Keeps `row`, which is due for release, if a snapshot has it. Works at every feature level.
pub(crate) fn hold(tables: &Connection, row: &Version) -> rusqlite::Result<bool> {
    let Some(first) = saved::of_version(tables, row.id, 0)? else { return Ok(false) };
    let after = saved::previous(tables, NameIn { directory: first.directory, name: &first.name }, first.snapshot)?;
    let last = saved::last_of_version(tables, row.id)?.unwrap_or(first).snapshot;
    let statement =
        "INSERT INTO held_versions (version_id, bucket_id, after_id, last_id, size_bytes) VALUES (?1, ?2, ?3, ?4, ?5)";
    let cost = edited::cost(tables, row)?;
    row::execute(tables, statement, (sql(row.id), sql(row.bucket), sql(after), sql(last), sql(cost)))?;
    version::set_trash_id(tables, row.id, 0).map(|()| true)
}

/// Makes a held version due for release again, which decides anew whether to keep it.
pub(crate) fn review(tables: &Connection, id: VersionId) -> rusqlite::Result<()> {
    let query = "SELECT bucket_id FROM held_versions WHERE version_id = ?1";
    let Some(bucket) = TABLES.first(tables, query, [sql(id)])? else { return Ok(()) };
    row::execute(tables, "DELETE FROM held_versions WHERE version_id = ?1", [sql(id)])?;
    trash_item::schedule_release(tables, bucket, id)
}

/// The bytes that only the snapshots of `bucket` hold.
pub(crate) fn bytes(tables: &Connection, bucket: BucketId) -> rusqlite::Result<u64> {
    TABLES.one(tables, "SELECT snapshot_bytes FROM bucket_usage WHERE bucket_id = ?1", [sql(bucket)])
}

/// For each of the bucket's `snapshots`, the bytes that no other one holds.
pub(crate) fn exclusive_bytes(
    tables: &Connection,
    bucket: BucketId,
    snapshots: &[Snapshot],
) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT after_id, last_id, bytes FROM held_totals WHERE bucket_id = ?1";
    let mut totals = vec![0_u64; snapshots.len()];
    for (after, last, bytes) in row::all::<(u64, u64, u64)>(tables, query, [sql(bucket)])? {
        let [first, end] = [after, last].map(|id| snapshots.partition_point(|snapshot| snapshot.id <= id));
        if let Some([total]) = totals.get_mut(first..end) {
            *total = total.saturating_add(bytes);
        }
    }
    Ok(totals)
}

/// Hands up to `limit` rows of the deleted snapshot `id` to the previous snapshot, or drops those that it does not
/// need. Removes the snapshot after its last row.
pub(crate) fn hand_over(tables: &Connection, bucket: BucketId, id: u64, limit: u32) -> rusqlite::Result<()> {
    let heir = snapshot::newest(tables, bucket, id)?.map_or(0, |snapshot| snapshot.id);
    let query = "SELECT * FROM saved_entries WHERE snapshot_id = ?1 ORDER BY directory_id, name LIMIT ?2";
    let rows: Vec<Saved> = row::all(tables, query, (sql(id), limit))?;
    if rows.len() < limit as usize {
        snapshot::remove(tables, id)?;
    }
    for entry in rows {
        let statement = "DELETE FROM saved_entries WHERE directory_id = ?1 AND name = ?2 AND snapshot_id = ?3";
        row::execute(tables, statement, (sql(entry.directory), &entry.name, sql(id)))?;
        if saved::previous(tables, NameIn { directory: entry.directory, name: &entry.name }, id)? < heir {
            Saved { snapshot: heir, ..entry }.insert(tables)?;
        } else if let Some(version) = entry.version {
            review(tables, version)?;
        }
    }
    Ok(())
}

/// The number of snapshots in all buckets, and the bytes that they hold.
pub(crate) fn totals(tables: &Connection) -> rusqlite::Result<SnapshotStatus> {
    let snapshots = row::one(tables, "SELECT count(name) FROM snapshots", [])?;
    let held_bytes = row::one(tables, "SELECT coalesce(sum(snapshot_bytes), 0) FROM bucket_usage", [])?;
    Ok(SnapshotStatus { snapshots, held_bytes, ..SnapshotStatus::default() })
}
