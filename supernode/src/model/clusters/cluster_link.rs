//! The links of the cluster graph. Retiring a cluster deletes its links.

use proto::names::v1::ClusterLink;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;

/// Adds or removes the link between two clusters.
pub(crate) fn set(tables: &Connection, [one, other]: [ClusterNumber; 2], is_linked: bool) -> rusqlite::Result<()> {
    let statement = match is_linked {
        true => "INSERT OR IGNORE INTO cluster_links (low, high) VALUES (?1, ?2)",
        false => "DELETE FROM cluster_links WHERE low = ?1 AND high = ?2",
    };
    row::execute(tables, statement, (sql(one.min(other)), sql(one.max(other))))
}

/// All links, in order of names.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<ClusterLink>> {
    let mut names: Vec<(String, String)> = row::all(
        tables,
        "SELECT min(a.name, b.name), max(a.name, b.name) FROM cluster_links
         JOIN clusters a ON a.cluster = low JOIN clusters b ON b.cluster = high",
        [],
    )?;
    names.sort();
    Ok(names.into_iter().map(|(first, second)| ClusterLink { first, second }).collect())
}
