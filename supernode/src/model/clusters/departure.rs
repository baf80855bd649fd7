//! Rows that say why a copy of a version in the backlog leaves its cluster, or cannot.

use common::ids::VersionId;
use raft_server::row::{TableRow, sql};
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

raft_server::row! {
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(crate) struct Departure in departures {
        pub(crate) version: VersionId = version_id,
        pub(crate) size_bytes: u64,
        /// Whether it has copies that must move into its bucket's place.
        pub(crate) misplaced: bool,
        /// Whether an old copy stays, because its replacement survives fewer failures.
        pub(crate) weaker: bool,
        /// The nearly full cluster that it leaves for `target`. Both are [`ClusterNumber::NONE`] without rebalancing.
        pub(crate) source: ClusterNumber,
        pub(crate) target: ClusterNumber,
    }
}

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Total in departure_totals {
        pub(crate) misplaced: bool,
        pub(crate) weaker: bool,
        pub(crate) source: ClusterNumber,
        pub(crate) target: ClusterNumber,
        pub(crate) files: u64,
        pub(crate) bytes: u64,
    }
}

impl Departure {
    /// The state of a version without a row.
    pub(super) const fn none(version: VersionId, size_bytes: u64) -> Self {
        let nowhere = ClusterNumber::NONE;
        Self { version, size_bytes, misplaced: false, weaker: false, source: nowhere, target: nowhere }
    }

    pub(super) fn is_rebalancing(&self) -> bool {
        self.source != ClusterNumber::NONE
    }

    pub(super) const fn end_rebalancing(&mut self) {
        self.source = ClusterNumber::NONE;
        self.target = ClusterNumber::NONE;
    }
}

pub(super) fn of(tables: &Connection, version: VersionId, size_bytes: u64) -> rusqlite::Result<Departure> {
    let found = TABLES.first(tables, "SELECT * FROM departures WHERE version_id = ?1", [sql(version)])?;
    Ok(found.unwrap_or(Departure::none(version, size_bytes)))
}

pub(super) fn set(tables: &Connection, departure: Departure) -> rusqlite::Result<()> {
    remove(tables, departure.version)?;
    if departure == Departure::none(departure.version, departure.size_bytes) {
        Ok(())
    } else {
        departure.insert(tables)
    }
}

pub(crate) fn remove(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM departures WHERE version_id = ?1", [sql(version)])
}

pub(super) fn totals(tables: &Connection) -> rusqlite::Result<Vec<Total>> {
    TABLES.all(tables, "SELECT * FROM departure_totals WHERE files != 0", [])
}
