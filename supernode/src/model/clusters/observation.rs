//! The observations of a cluster that moves depend on. They are committed, so that they outlast a leader.

use common::time::ClusterTime;
use proto::names_log::v1 as log;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::layout::Layout;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::SITES);

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Observation in cluster_observations {
        pub(crate) cluster: ClusterNumber,
        /// When its silence was first committed. `None` while it reports.
        pub(crate) silent_since: Option<ClusterTime> = silent_since_millis,
        /// Whether it has passed the threshold of rebalancing, and has not returned to the goal.
        pub(crate) nearly_full: bool,
        nodes: u32,
        hosts: u32,
        zones: u32,
    }
}

impl Observation {
    /// All numbers are 0 if the layout is unknown.
    pub(crate) const fn layout(self) -> Layout {
        Layout { nodes: self.nodes, hosts: self.hosts, zones: self.zones }
    }
}

pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<Observation>> {
    TABLES.all(tables, "SELECT * FROM clusters CROSS JOIN cluster_observations USING (cluster)", [])
}

pub(crate) fn find(observations: &[Observation], cluster: ClusterNumber) -> Observation {
    let unknown = Observation { cluster, silent_since: None, nearly_full: false, nodes: 0, hosts: 0, zones: 0 };
    observations.iter().copied().find(|one| one.cluster == cluster).unwrap_or(unknown)
}

/// Returns whether the cluster's layout has changed.
pub(crate) fn record(
    tables: &Connection,
    cluster: ClusterNumber,
    seen: &log::ClusterCondition,
    now: ClusterTime,
) -> rusqlite::Result<bool> {
    if !TABLES.exist(tables)? {
        return Ok(false);
    }
    let earlier = find(&all(tables)?, cluster);
    let silent_since = (!seen.reports).then_some(earlier.silent_since.unwrap_or(now));
    let mut observation = Observation { silent_since, nearly_full: seen.nearly_full, ..earlier };
    if let Some(log::ClusterLayout { nodes, hosts, zones }) = seen.layout {
        observation = Observation { nodes, hosts, zones, ..observation };
    }
    row::execute(tables, "DELETE FROM cluster_observations WHERE cluster = ?1", [sql(cluster)])?;
    observation.insert(tables)?;
    Ok(observation.layout() != earlier.layout())
}
