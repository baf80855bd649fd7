//! The committed availability of clusters, which is used to choose the target of a copy.
//!
//! The supernodes commit a cluster's availability and load when these change significantly. The command that publishes
//! a version can therefore choose the target from the tables, without a second commit.

use common::ids::ClusterId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::place::Place;
use crate::model::clusters::cluster::ClusterNumber;

raft_server::row! {
    /// A cluster that is not retired. `id`, `name` and `site` come from the table `clusters`.
    #[derive(Clone, Debug)]
    pub(crate) struct ClusterCondition in cluster_conditions {
        pub(crate) number: ClusterNumber = cluster,
        pub(crate) id: ClusterId = cluster_id,
        pub(crate) name: String,
        pub(crate) site: String,
        /// Whether it sends heartbeats.
        pub(crate) reports: bool,
        /// Its relative share of new copies; 0 if it accepts none.
        pub(crate) weight: u32,
        pub(crate) draining: bool,
        /// Whether it has been silent for so long that its copies are supplemented.
        pub(crate) dead: bool,
    }
}

/// The values of the column `reports`.
const SILENT: u32 = 0;
const REPORTING: u32 = 1;
const DEAD: u32 = 2;

impl ClusterCondition {
    pub(crate) fn domain(&self) -> &str {
        common::site::domain(&self.name, &self.site)
    }

    pub(crate) fn is_in(&self, place: &Place) -> bool {
        place.allows(&self.name, &self.site)
    }

    pub(crate) const fn accepts_copies(&self) -> bool {
        self.weight > 0 && !self.draining
    }
}

/// All clusters that are not retired.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<ClusterCondition>> {
    let query = "SELECT cluster, cluster_id, name, site, iif(reports IS ?2, 0, coalesce(reports, ?1)),
                        coalesce(weight, 50), coalesce(draining, 0), reports IS ?2
                 FROM clusters LEFT JOIN cluster_conditions USING (cluster) WHERE retired = 0 ORDER BY cluster";
    row::all(tables, query, [REPORTING, DEAD])
}

pub(crate) fn set(tables: &Connection, to: &ClusterCondition) -> rusqlite::Result<()> {
    let statement =
        "INSERT OR REPLACE INTO cluster_conditions (cluster, reports, weight, draining) VALUES (?1, ?2, ?3, ?4)";
    let presence = match (to.reports, to.dead) {
        (true, _) => REPORTING,
        (false, false) => SILENT,
        (false, true) => DEAD,
    };
    row::execute(tables, statement, (sql(to.number), presence, to.weight, to.draining))
}
