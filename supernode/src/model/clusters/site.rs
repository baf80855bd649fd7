//! The sites of clusters, and how each has received its site.
//!
//! Invariant: from [`levels::SITES`] on, a cluster's report neither erases its site nor changes one that a command has
//! set. The report has no site if the nodes name none, or disagree.

use std::collections::BTreeMap;

use common::error::Kind;
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::clusters::founding;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

/// Whether the cluster's site was given at a level at which files move within a site. An upgrade therefore moves none.
pub(crate) fn is_assigned(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM assigned_sites JOIN clusters USING (cluster)
                                WHERE cluster = ?1 AND site != '')";
    TABLES.one(tables, query, [sql(cluster)])
}

/// The site of each cluster by its name, including retired clusters and those that have not registered yet.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<BTreeMap<String, String>> {
    let mut sites: Vec<(String, String)> = row::all(tables, "SELECT name, site FROM clusters", [])?;
    sites.extend(founding::all(tables)?.into_iter().map(|it| (it.name, it.site)));
    Ok(sites.into_iter().collect())
}

/// The site of the cluster `name`, which need not have registered; `None` for an unknown name. Refuses a retired one.
pub(crate) fn of_name(tables: &Connection, name: &str) -> Result<Option<String>, ApplyError> {
    match cluster::by_name(tables, name)? {
        Some(known) if known.retired => {
            let message = format!("cluster {name} was retired, and its name cannot be used again");
            Err(Refusal::new(Kind::Conflict, ErrorCode::ClusterRetired, message).hint("choose another name").into())
        }
        Some(known) => Ok(Some(known.site)),
        None => Ok(founding::by_name(tables, name)?.map(|it| it.site)),
    }
}

/// The site of the `known` cluster once it has `reported` one.
pub(crate) fn after_report(tables: &Connection, known: &Cluster, reported: &str) -> rusqlite::Result<String> {
    let query = "SELECT by_command FROM assigned_sites WHERE cluster = ?1";
    let by_command = TABLES.first(tables, query, [sql(known.number)])?.unwrap_or(false);
    let is_fixed = by_command || (reported.is_empty() && TABLES.exist(tables)?);
    Ok(if is_fixed { known.site.clone() } else { reported.to_owned() })
}

/// Records how a cluster has received the site in its row.
pub(crate) fn mark_assigned(tables: &Connection, cluster: ClusterNumber, by_command: bool) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO assigned_sites (cluster, by_command) VALUES (?1, ?2)";
    TABLES.execute(tables, statement, (sql(cluster), by_command))
}
