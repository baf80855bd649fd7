//! Reads the sources of a version, and the state of the copies across clusters.

use std::collections::BTreeSet;

use common::ids::VersionId;
use common::time::ClusterTime;
use rusqlite::Connection;

use crate::core::next_step::ClusterPolicy;
use crate::core::place::Place;
use crate::core::rebalance::Amount;
use crate::model::buckets::bucket;
use crate::model::clusters::backlog::{self, Position, TaskKind, Total};
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location::Location;
use crate::model::clusters::observation::{self, Observation};
use crate::model::clusters::reconcile::StoredFile;
use crate::model::clusters::{departure, place, policy, reconcile, scan, spread};
use crate::model::counter;
use crate::model::versions::loss::{self, Cause};

/// Copies of lost content never finish, so they end up among this many oldest pending copies.
const BLOCKING_COUNTED_MAX: u32 = 1000;
/// The verification of a weaker copy never finishes either, so it ends up among this many oldest ones.
const VERIFICATIONS_EXAMINED_MAX: u32 = 1000;
const BUCKETS_NAMED_MAX: usize = 100;

/// A cluster from which a version can be read.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) cluster: Cluster,
    /// The version's id in that cluster.
    pub(crate) stored_as: VersionId,
    /// The version has several sources, and this one does not report or has a damaged copy.
    pub(crate) is_impaired: bool,
}

/// Returns the clusters of `locations`, best first. Among equals the oldest location comes first, so that reads are
/// distributed over the clusters in the same way as the uploads were.
pub(crate) fn sources(tables: &Connection, mut locations: Vec<Location>) -> rusqlite::Result<Vec<Source>> {
    let has_choice = locations.len() > 1;
    let conditions = if has_choice { condition::all(tables)? } else { Vec::new() };
    let reports = |number| conditions.iter().any(|one| one.number == number && one.reports);
    locations.sort_by_key(|location| (!reports(location.cluster), location.damaged, location.stored_as));
    let mut sources = Vec::new();
    for Location { cluster, stored_as, damaged, .. } in locations {
        let is_impaired = has_choice && (damaged || !reports(cluster));
        sources.extend(cluster::by_number(tables, cluster)?.map(|cluster| Source { cluster, stored_as, is_impaired }));
    }
    Ok(sources)
}

/// A bucket whose place has fewer clusters than it needs. Draining clusters do not count.
#[derive(Clone, Debug)]
pub(crate) struct ShortPlace {
    pub(crate) bucket: String,
    pub(crate) place: Place,
    pub(crate) usable: usize,
    pub(crate) wanted: ClusterPolicy,
}

#[derive(Clone, Debug)]
pub(crate) struct Overview {
    pub(crate) clusters: Vec<ClusterCondition>,
    pub(crate) observations: Vec<Observation>,
    pub(crate) totals: Vec<Total>,
    pub(crate) departures: Vec<departure::Total>,
    /// When the oldest pending copy was queued.
    pub(crate) oldest: Option<ClusterTime>,
    pub(crate) replicated_buckets: u64,
    pub(crate) scanning: bool,
    /// False until the upgrade of the supernodes has ended.
    pub(crate) verifies_copies: bool,
    /// See [`spread::is_enforced`].
    pub(crate) enforces_sites: bool,
    /// How many of the oldest pending copies out of draining clusters have lost content.
    pub(crate) blocking_drain: u64,
    pub(crate) bytes_per_second_max: Option<u64>,
    /// The names of the buckets whose files may have all copies in one site. Only from [`Self::read_for_status`].
    pub(crate) buckets_in_one_site: Vec<String>,
    /// The names of the nearly full clusters whose files have nowhere to move. Only from [`Self::read_for_status`].
    pub(crate) without_partner: Vec<String>,
    /// Only from [`Self::read_for_status`].
    pub(crate) short_places: Vec<ShortPlace>,
    /// The names of the buckets with the oldest of [`Self::files_weaker`]. Only from [`Self::read_for_status`].
    pub(crate) weaker_buckets: Vec<String>,
}

impl Overview {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let totals = backlog::totals(tables)?;
        let is_draining = totals.iter().any(|total| total.draining > 0);
        Ok(Self {
            clusters: condition::all(tables)?,
            observations: observation::all(tables)?,
            totals,
            departures: departure::totals(tables)?,
            blocking_drain: if is_draining { count_blocking_drain(tables)? } else { 0 },
            oldest: backlog::oldest(tables)?,
            replicated_buckets: policy::count_replicated(tables)?,
            scanning: scan::is_running(tables)?,
            verifies_copies: reconcile::verifies_copies(tables)?,
            enforces_sites: spread::is_enforced(tables)?,
            bytes_per_second_max: bytes_per_second_max(tables)?,
            buckets_in_one_site: Vec::new(),
            without_partner: Vec::new(),
            short_places: Vec::new(),
            weaker_buckets: Vec::new(),
        })
    }

    /// Also reads every bucket with copies or a place, which would be too slow for each heartbeat.
    pub(crate) fn read_for_status(tables: &Connection) -> rusqlite::Result<Self> {
        let mut overview = Self::read(tables)?;
        for id in policy::replicated_buckets(tables)? {
            if overview.buckets_in_one_site.len() < BUCKETS_NAMED_MAX
                && spread::may_be_in_one_domain(tables, id, policy::of(tables, id)?.clusters, &overview.clusters)?
            {
                overview.buckets_in_one_site.extend(bucket::by_id(tables, id)?.map(|bucket| bucket.name));
            }
        }
        let mut without_partner = Vec::new();
        for full in overview.nearly_full().filter(|_| overview.clusters.len() > 1) {
            if overview.partners_with_room(tables, full)?.is_empty() {
                without_partner.push(full.name.clone());
            }
        }
        let short_places = find_short_places(tables, &overview.clusters)?;
        let weaker_buckets = if overview.files_weaker() > 0 { find_weaker_buckets(tables)? } else { Vec::new() };
        Ok(Self { without_partner, short_places, weaker_buckets, ..overview })
    }

    pub(crate) fn observation(&self, cluster: &ClusterCondition) -> Observation {
        observation::find(&self.observations, cluster.number)
    }

    /// The clusters that old files should leave for lack of room.
    pub(crate) fn nearly_full(&self) -> impl Iterator<Item = &ClusterCondition> {
        self.clusters.iter().filter(|one| !one.draining && self.observation(one).nearly_full)
    }

    /// The clusters that may take old files from `full`.
    pub(crate) fn partners_with_room(
        &self,
        tables: &Connection,
        full: &ClusterCondition,
    ) -> rusqlite::Result<Vec<ClusterCondition>> {
        let mut partners = Vec::new();
        for other in self.clusters.iter().filter(|one| !self.observation(one).nearly_full) {
            if spread::are_partners(tables, full, other)? {
                partners.push(other.clone());
            }
        }
        Ok(partners)
    }

    pub(crate) fn files_misplaced(&self) -> u64 {
        self.departing(|total| total.misplaced).files + self.files(TaskKind::Survey)
    }

    pub(crate) fn files_rebalancing(&self) -> u64 {
        self.departing(|total| total.source != ClusterNumber::NONE).files
    }

    /// The files that keep an old copy, because its replacement survives fewer failures.
    pub(crate) fn files_weaker(&self) -> u64 {
        self.departing(|total| total.weaker).files
    }

    /// The files in draining clusters whose next copy no cluster may take.
    pub(crate) fn files_without_drain_target(&self) -> u64 {
        let without_target = self.with_need(TaskKind::Copy).filter(|total| total.target == ClusterNumber::NONE);
        without_target.map(|total| total.draining).sum()
    }

    /// The sum of the departures for which `matches` is true.
    pub(crate) fn departing(&self, matches: impl Fn(&departure::Total) -> bool) -> Amount {
        let totals = || self.departures.iter().filter(|total| matches(total));
        Amount { files: totals().map(|total| total.files).sum(), bytes: totals().map(|total| total.bytes).sum() }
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

fn find_short_places(tables: &Connection, clusters: &[ClusterCondition]) -> rusqlite::Result<Vec<ShortPlace>> {
    let mut found = Vec::new();
    for id in spread::buckets_with_place(tables)? {
        let place = place::of(tables, id)?;
        let usable = spread::usable(clusters, &place).len();
        let wanted = policy::of(tables, id)?;
        if usable < wanted.clusters as usize && found.len() < BUCKETS_NAMED_MAX {
            found.extend(bucket::by_id(tables, id)?.map(|it| ShortPlace { bucket: it.name, place, usable, wanted }));
        }
    }
    Ok(found)
}

fn find_weaker_buckets(tables: &Connection) -> rusqlite::Result<Vec<String>> {
    let mut ids = BTreeSet::new();
    for task in backlog::of_kind(tables, TaskKind::Verify, Position::default(), VERIFICATIONS_EXAMINED_MAX)? {
        if departure::of(tables, task.version, task.size_bytes)?.weaker {
            ids.extend(StoredFile::find(tables, task.version)?.map(|file| file.bucket));
        }
    }
    let mut names = Vec::new();
    for id in ids.into_iter().take(BUCKETS_NAMED_MAX) {
        names.extend(bucket::by_id(tables, id)?.map(|bucket| bucket.name));
    }
    Ok(names)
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
