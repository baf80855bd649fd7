//! Reads the sources of a version, and the state of the copies across clusters.

use common::ids::VersionId;
use common::time::ClusterTime;
use rusqlite::Connection;

use crate::model::clusters::backlog::{self, TaskKind, Total};
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location::Location;
use crate::model::clusters::{policy, reconcile, scan};
use crate::model::counter;
use crate::model::versions::loss::{self, Cause};

/// Copies of lost content never finish, so they end up among this many oldest pending copies.
const BLOCKING_COUNTED_MAX: u32 = 1000;

/// A cluster from which a version can be read.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) cluster: Cluster,
    /// The version's id in that cluster.
    pub(crate) stored_as: VersionId,
}

/// Returns the clusters of `locations`, best first. Among equals the oldest location comes first, so that reads are
/// distributed over the clusters in the same way as the uploads were.
pub(crate) fn sources(tables: &Connection, mut locations: Vec<Location>) -> rusqlite::Result<Vec<Source>> {
    if locations.len() > 1 {
        let conditions = condition::all(tables)?;
        let reports = |number| conditions.iter().any(|one| one.number == number && one.reports);
        locations.sort_by_key(|location| (!reports(location.cluster), location.damaged, location.stored_as));
    }
    let mut sources = Vec::new();
    for Location { cluster, stored_as, .. } in locations {
        sources.extend(cluster::by_number(tables, cluster)?.map(|cluster| Source { cluster, stored_as }));
    }
    Ok(sources)
}

#[derive(Clone, Debug)]
pub(crate) struct Overview {
    pub(crate) clusters: Vec<ClusterCondition>,
    pub(crate) totals: Vec<Total>,
    /// When the oldest pending copy was queued.
    pub(crate) oldest: Option<ClusterTime>,
    pub(crate) replicated_buckets: u64,
    pub(crate) scanning: bool,
    /// False until the upgrade of the supernodes has ended.
    pub(crate) verifies_copies: bool,
    /// How many of the oldest pending copies out of draining clusters have lost content.
    pub(crate) blocking_drain: u64,
    pub(crate) bytes_per_second_max: Option<u64>,
}

impl Overview {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let totals = backlog::totals(tables)?;
        let is_draining = totals.iter().any(|total| total.draining > 0);
        Ok(Self {
            clusters: condition::all(tables)?,
            totals,
            blocking_drain: if is_draining { count_blocking_drain(tables)? } else { 0 },
            oldest: backlog::oldest(tables)?,
            replicated_buckets: policy::count_replicated(tables)?,
            scanning: scan::is_running(tables)?,
            verifies_copies: reconcile::verifies_copies(tables)?,
            bytes_per_second_max: bytes_per_second_max(tables)?,
        })
    }

    /// Whether any file may need a copy. If none does, clusters do not poll for copy orders, and the supernodes do not
    /// commit the clusters' availability and load.
    pub(crate) fn is_active(&self) -> bool {
        self.replicated_buckets > 0
            || self.scanning
            || self.clusters.iter().any(|cluster| cluster.draining)
            || self.totals.iter().any(|total| total.need != TaskKind::Lost)
    }

    pub(crate) fn with_need(&self, need: TaskKind) -> impl Iterator<Item = &Total> {
        self.totals.iter().filter(move |total| total.need == need)
    }

    pub(crate) fn files(&self, need: TaskKind) -> u64 {
        self.with_need(need).map(|total| total.files).sum()
    }

    pub(crate) fn bytes_behind(&self) -> u64 {
        self.with_need(TaskKind::Copy).map(|total| total.bytes).sum()
    }

    pub(crate) fn lag_millis(&self, now: ClusterTime) -> Option<u64> {
        self.oldest.map(|since| now.as_millis().saturating_sub(since.as_millis()))
    }
}

/// The limit on the rate at which a cluster receives copies.
pub(crate) fn bytes_per_second_max(tables: &Connection) -> rusqlite::Result<Option<u64>> {
    Ok(Some(counter::COPY_RATE_MAX.get(tables)?).filter(|rate| *rate > 0))
}

fn count_blocking_drain(tables: &Connection) -> rusqlite::Result<u64> {
    let mut count = 0;
    if loss::exists(tables)? {
        for task in backlog::oldest_copies(tables, BLOCKING_COUNTED_MAX)?.iter().filter(|task| task.draining) {
            count += u64::from(loss::of_blob(tables, task.version)?.is_some_and(Cause::is_loss));
        }
    }
    Ok(count)
}
