//! Saves and intermediate states.
//!
//! The write that replaces a version marks it as an *intermediate state* if it continues the open file that stored the
//! version (`write/by_mount.rs`), or appends to a version that was itself appended to (`write/growth.rs`). A mount
//! may also discard an empty version whose content was refused. Every other version is a *save*.
//!
//! Invariant (P6): only intermediate states are discarded or thinned. No later event turns a save into one.

use common::ids::BucketId;
use consensus::level_of_tables;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::levels;
use crate::model::trash::reschedule;

/// Turns the intermediate states of a bucket that has just got object lock into saves.
pub(in crate::model) fn keep_locked(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < levels::KEPT_SAVES {
        return Ok(());
    }
    let statements = [
        "UPDATE edited_versions SET covered_millis = NULL, due_millis = NULL
         WHERE covered_millis IS NOT NULL AND version_id IN (SELECT version_id FROM history WHERE bucket_id = ?1)",
        "UPDATE edited_versions SET covered_millis = NULL, due_millis = NULL
         WHERE covered_millis IS NOT NULL
           AND version_id IN (SELECT target FROM trash WHERE bucket_id = ?1 AND path != '' AND kind = 1)",
        "UPDATE spare_trash SET turn = 1 WHERE bucket_id = ?1 AND turn = 0",
    ];
    statements.into_iter().try_for_each(|statement| row::execute(tables, statement, [sql(bucket)]))?;
    reschedule::begin_with_current_period(tables, bucket)
}
