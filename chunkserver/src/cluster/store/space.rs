//! Sums what the cluster keeps on its disks.

use proto::names::v1::ClusterSpace;
use raft_server::row;
use rusqlite::Connection;

use super::counter;

/// The rows that each sum reads, because every heartbeat repeats it. Further chunks count once these are gone.
const ROWS_MAX: u32 = 10_000;

/// `metadata_bytes` covers only this node, and `reclaim_millis` is not set.
pub(crate) fn read(tables: &Connection) -> rusqlite::Result<ClusterSpace> {
    let marked =
        "SELECT coalesce(sum(length * stored), 0) FROM (SELECT length, stored FROM chunks WHERE state = 2 LIMIT ?1)";
    let dropping =
        "SELECT coalesce(sum(length), 0) FROM (SELECT attempt FROM drops LIMIT ?1) CROSS JOIN chunks USING (attempt)";
    Ok(ClusterSpace {
        chunk_bytes: counter::CHUNK_BYTES.get(tables)?,
        replica_bytes: row::one(tables, "SELECT coalesce(sum(bytes), 0) FROM disks", [])?,
        reclaiming_bytes: row::one::<u64>(tables, marked, [ROWS_MAX])? + row::one::<u64>(tables, dropping, [ROWS_MAX])?,
        reclaim_millis: 0,
        metadata_bytes: row::database_bytes(tables)?,
    })
}
