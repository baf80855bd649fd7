//! Rows of the checks that compare all versions with one cluster. A check runs in bounded steps, newest version first,
//! and survives a change of leader.

use common::ids::VersionId;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::LOST_CONTENT);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Check in loss_checks {
        pub(crate) cluster: ClusterNumber,
        /// Counts the restarts, so that a step that began before a restart cannot advance the new check.
        pub(crate) round: u64,
        /// The versions below this id have yet to be checked.
        pub(crate) position: u64,
    }
}

impl Check {
    /// Whether an event that can lose content has started the check, as opposed to an upgrade.
    pub(crate) const fn follows_event(&self) -> bool {
        self.round > 0
    }
}

/// Begins a new check of `cluster`. Does nothing below level `LOST_CONTENT`, whose migration checks every cluster.
pub(crate) fn restart(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<()> {
    let statement = "INSERT INTO loss_checks (cluster, round, position) VALUES (?1, 1, ?2)
                     ON CONFLICT (cluster) DO UPDATE SET round = round + 1, position = excluded.position";
    TABLES.execute(tables, statement, (sql(cluster), sql(NUMBER_MAX)))
}

pub(crate) fn running(tables: &Connection) -> rusqlite::Result<Vec<Check>> {
    let query = "SELECT * FROM loss_checks WHERE cluster > 0 AND position > 0 ORDER BY cluster";
    row::all(tables, query, [])
}

/// Ignores the progress of an earlier round.
pub(crate) fn advance(tables: &Connection, to: Check) -> rusqlite::Result<()> {
    let statement = "UPDATE loss_checks SET position = min(position, ?3) WHERE cluster = ?1 AND round = ?2";
    row::execute(tables, statement, (sql(to.cluster), sql(to.round.min(NUMBER_MAX)), sql(to.position)))
}

/// The versions that the next step of `check` examines.
pub(crate) fn next_versions(tables: &Connection, check: Check, limit: u32) -> rusqlite::Result<Vec<VersionId>> {
    let query = "SELECT version_id FROM versions WHERE version_id < ?1 ORDER BY version_id DESC LIMIT ?2";
    row::all(tables, query, (sql(check.position), limit))
}
