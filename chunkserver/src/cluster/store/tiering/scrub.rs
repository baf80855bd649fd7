//! The progress of each tier's background verification.

use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::cluster::store::upgrade;

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct ScrubRow in tier_scrubs {
        pub(crate) tier: u64,
        /// The verification continues below this object number.
        pub(crate) below: u64,
        /// The cluster time up to which the verification has met its schedule.
        pub(crate) until_millis: u64,
    }
}

pub(crate) fn find(tables: &Connection, tier: u64) -> rusqlite::Result<Option<ScrubRow>> {
    row::first(tables, "SELECT * FROM tier_scrubs WHERE tier = ?1", [sql(tier)])
}

pub(in crate::cluster::store) fn set(tables: &Connection, progress: ScrubRow) -> rusqlite::Result<()> {
    delete(tables, progress.tier)?;
    progress.insert(tables)
}

pub(in crate::cluster::store) fn delete(tables: &Connection, tier: u64) -> rusqlite::Result<()> {
    if upgrade::is_below(tables, upgrade::SAFEGUARDS)? {
        return Ok(());
    }
    row::execute(tables, "DELETE FROM tier_scrubs WHERE tier = ?1", [sql(tier)])
}
