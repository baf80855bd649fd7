//! Counts the versions by the set of clusters that store them, and so the versions that the loss of any clusters would
//! make unreadable. Every version with chunks counts: current files, parts, the history, snapshots and the trash.
//!
//! Triggers keep the totals (`schema/holders.sql`). The versions from before the table's level are added by a scan in
//! bounded steps (P10).

use common::ids::VersionId;
use raft_server::counter::Counter;
use raft_server::row::{self, NUMBER_MAX, sql, unreadable};
use rusqlite::Connection;

use crate::model::buckets::kv_store;
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);
const ROWS_PER_STEP: u32 = if cfg!(test) { 100 } else { 2000 };

/// The versions below this id have yet to be counted. The triggers read it too.
const SCAN: Counter = Counter("holder_scan");

/// The versions that the same clusters store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HolderTotal {
    pub(crate) intact: Vec<ClusterNumber>,
    pub(crate) damaged: Vec<ClusterNumber>,
    /// Whether their buckets keep files in several clusters.
    pub(crate) is_replicated: bool,
    pub(crate) versions: u64,
}

/// The clusters that are not retired, and their content.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holdings {
    pub(crate) clusters: Vec<Cluster>,
    /// `None` until all versions are counted.
    pub(crate) totals: Option<Vec<HolderTotal>>,
    /// The cluster of each key-value store.
    pub(crate) stores: Vec<ClusterNumber>,
}

impl Holdings {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let is_counted = TABLES.exist(tables)? && !is_scanning(tables)?;
        Ok(Self {
            clusters: cluster::all(tables)?.into_iter().filter(|cluster| !cluster.retired).collect(),
            totals: if is_counted { Some(totals(tables)?) } else { None },
            stores: kv_store::all(tables)?.iter().map(|store| store.cluster).collect(),
        })
    }
}

fn totals(tables: &Connection) -> rusqlite::Result<Vec<HolderTotal>> {
    let rows: Vec<(String, bool, u64)> =
        row::all(tables, "SELECT holders, replicated, versions FROM holder_totals", [])?;
    let mut totals = Vec::new();
    for (holders, is_replicated, versions) in rows {
        let mut total = HolderTotal { intact: Vec::new(), damaged: Vec::new(), is_replicated, versions };
        for holder in holders.split(',') {
            let number: i64 = holder.parse().map_err(unreadable)?;
            let list = if number < 0 { &mut total.damaged } else { &mut total.intact };
            list.push(ClusterNumber::new(number.unsigned_abs()));
        }
        totals.push(total);
    }
    Ok(totals)
}

/// Starts to count the existing versions.
pub(in crate::model) fn migrate(tables: &Connection) -> rusqlite::Result<()> {
    SCAN.set(tables, NUMBER_MAX)?;
    continue_scan(tables)
}

pub(in crate::model) fn is_scanning(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(SCAN.get(tables)? > 0)
}

pub(in crate::model) fn continue_scan(tables: &Connection) -> rusqlite::Result<()> {
    let below = SCAN.get(tables)?;
    if below == 0 {
        return Ok(());
    }
    let query = "SELECT version_id FROM versions WHERE version_id < ?1 ORDER BY version_id DESC LIMIT ?2";
    let page: Vec<VersionId> = row::all(tables, query, (sql(below), ROWS_PER_STEP))?;
    let last = page.last().filter(|_| page.len() == ROWS_PER_STEP as usize);
    SCAN.set(tables, last.map_or(0, |id| id.get()))?;
    page.iter().try_for_each(|id| row::execute(tables, "INSERT INTO count_holders VALUES (?1, 1)", [sql(*id)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::TestGroup;

    #[test]
    fn upgrade_counts_earlier_versions_while_files_change() {
        let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
        for number in 0..250 {
            group.put("ada", &format!("/ada/f{number}"));
        }
        group.put_small("ada", "/ada/inline", b"small");
        assert_eq!(Holdings::read(&group.tables).unwrap().totals, None);
        group.migrate(levels::SITES);
        assert_eq!(Holdings::read(&group.tables).unwrap().totals, None);

        group.put("ada", "/ada/new");
        // The scan has passed the first of these, and has yet to reach the second.
        group.delete_keeping("/ada/f249", 0);
        group.delete_keeping("/ada/f0", 0);
        group.expire(10);
        let versions = group.count("versions WHERE cluster != 0") as u64;
        let intact = vec![ClusterNumber::new(1)];
        let expected = HolderTotal { intact, damaged: Vec::new(), is_replicated: false, versions };
        assert_eq!(Holdings::read(&group.tables).unwrap().totals, Some(vec![expected]));
        group.check_accounts();
    }
}
