//! How each cluster has received its site.

use raft_server::row::sql;
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

/// Whether the cluster's site was given at a level at which files move within a site. An upgrade therefore moves none.
pub(crate) fn is_assigned(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<bool> {
    TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM assigned_sites WHERE cluster = ?1)", [sql(cluster)])
}
