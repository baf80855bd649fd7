//! Reads the copies of a version's chunks, to decide whether the cluster can deliver the version.

use std::collections::BTreeMap;

use common::ids::{AttemptId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::replica::ReplicaRow;
use super::stripe::Stripe;
use super::{counter, replica, tiering, version};
use crate::cluster::core::readability::{ChunkCopies, DiskReach, Readability};

/// The leader's knowledge that is not in the tables.
pub(crate) struct Evidence {
    /// The disks that have replicas and are not online.
    pub(crate) disks: BTreeMap<i64, DiskReach>,
    /// The chunks that repair has failed to read, sorted.
    pub(crate) given_up: Vec<AttemptId>,
    /// After a rebuild, a replica is suspect because its disk has reported that it does not exist.
    pub(crate) is_rebuilt: bool,
}

pub(crate) fn of_version(tables: &Connection, evidence: &Evidence, id: VersionId) -> rusqlite::Result<Readability> {
    if !version::holds_chunks(tables, id)? {
        return Ok(Readability::Missing);
    }
    let query = match evidence.disks.is_empty() {
        true if counter::SHORT_CHUNKS.get(tables)? == 0 => return Ok(Readability::Readable),
        true => {
            "SELECT c.attempt FROM manifest m CROSS JOIN chunks c ON c.attempt = m.attempt
             WHERE m.version = ?1 AND c.stored = 0"
        }
        false => "SELECT attempt FROM manifest WHERE version = ?1",
    };
    let mut worst = Readability::Readable;
    for attempt in row::all(tables, query, [sql(id)])? {
        let reach = |disk| evidence.disks.get(&disk).copied().unwrap_or(DiskReach::Online);
        let is_given_up = evidence.is_rebuilt || evidence.given_up.binary_search(&attempt).is_ok();
        let judge = |rows: &[ReplicaRow], is_intact_in_tier| {
            let replicas = rows.iter().map(|row| (row.state, reach(row.disk))).collect();
            ChunkCopies { replicas, is_intact_in_tier, is_given_up }.readability()
        };
        let is_intact_in_tier = tiering::chunks::find_with_record(tables, attempt)?.map(|record| !record.damaged);
        let whole = judge(&replica::of_attempt(tables, attempt)?, is_intact_in_tier);
        // A stripe is as readable as the worst of its K best fragments.
        let coded = Stripe::read(tables, attempt)?.and_then(|stripe| {
            let mut states: Vec<Readability> = stripe.fragments.iter().map(|rows| judge(rows, None)).collect();
            states.sort_unstable();
            states.get(stripe.code.data() as usize - 1).copied()
        });
        worst = worst.max(whole.min(coded.unwrap_or(whole)));
        if worst == Readability::Damaged {
            break;
        }
    }
    Ok(worst)
}
