//! Converts a copy of the supernode tables of the pre-release build 3a557ae.
//!
//! Salvage replays the rest of the log with the current commands. The old `EmptyTrash` command has no effect during
//! this replay, so the items that it deleted stay in the trash.

use rusqlite::Connection;

pub(super) fn convert(tables: &mut Connection) -> rusqlite::Result<()> {
    let tx = tables.transaction()?;
    tx.execute_batch(include_str!("pre_release.sql"))?;
    tx.commit()
}
