//! The id of the names group that the cluster belongs to: at most one row, which never changes.

use common::ids::ClusterId;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::Connection;

pub(crate) fn find(tables: &Connection) -> rusqlite::Result<Option<ClusterId>> {
    row::first(tables, "SELECT group_id FROM names_group", [])
}

/// Records the group, unless one is already recorded.
pub(super) fn bind(tables: &Connection, command: &log::BindNamesGroup) -> rusqlite::Result<()> {
    match (find(tables)?, ClusterId::try_from(command.group_id.as_ref())) {
        (None, Ok(group)) => row::execute(tables, "INSERT INTO names_group (group_id) VALUES (?1)", [sql(group)]),
        _ => Ok(()),
    }
}
