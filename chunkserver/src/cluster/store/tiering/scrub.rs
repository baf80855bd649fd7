//! The progress of each tier's background verification. The table exists from level `SAFEGUARDS`.

use consensus::level_of_tables;
use rusqlite::Connection;
use service::cluster_levels;
use service::row::{self, TableRow, sql};

service::row! {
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

/// Safe to call at any feature level.
pub(in crate::cluster::store) fn delete(tables: &Connection, tier: u64) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < cluster_levels::SAFEGUARDS {
        return Ok(());
    }
    row::execute(tables, "DELETE FROM tier_scrubs WHERE tier = ?1", [sql(tier)])
}
