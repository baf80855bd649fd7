//! The last report of every cluster: soft state of the supernode leader, which a new leader rebuilds within one
//! heartbeat.
//!
//! Invariants:
//! - A report from an earlier epoch of a cluster does not replace a report from a later epoch, with one exception. If
//!   reports from both epochs keep arriving, both are accepted. A deposed leader stops reporting, so in that case one
//!   of the senders must be claiming a false epoch. Without the exception, a process could lock out the real leader by
//!   claiming a very high epoch.
//! - Choosing a cluster and adding the file to its in-flight bytes is one atomic step, so that many uploads opened
//!   between two heartbeats spread over the clusters.
//! - Reports received in another epoch of the names group are discarded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, Epoch, NodeId, VersionId};
use common::random::Random;
use common::time::{Clock, Instant};
use consensus::FeatureLevel;
use parking_lot::{Mutex, MutexGuard};
use proto::backup::v1::HistoryMark;
use proto::error::ErrorCode;
use proto::names::v1::{ClusterStatus, NodeState};
use proto::no_space;
use raft_server::witness::Witness;

use crate::core::part_placement::{self, Choice, Part};
use crate::core::placement::{Candidate, Policy, choose, load_bytes, prefer, refusal_reason};
use crate::core::refusal::Refusal;
use crate::core::room::{self, Offer, Redundancy, Room};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster::Cluster;

#[derive(Debug)]
pub(crate) struct ClusterReports {
    clock: Clock,
    /// Guards the reports received in one epoch of the names group.
    received: Mutex<EpochReports>,
}

/// A cluster's leader is forgotten after this much silence. A deposed leader stops reporting in less time than this.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(10);
/// The number of multipart uploads whose cluster is remembered. The oldest uploads are forgotten first.
const MULTIPARTS_MAX: usize = 10_000;

/// The facts that choose a new file's cluster before the load does, in order of precedence. Only `allowed` is a limit.
/// Each of the others applies if a cluster that it prefers can take the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Criteria {
    pub(crate) allowed: AllowedClusters,
    /// The clusters that the client cannot reach.
    pub(crate) avoided: Vec<ClusterId>,
    pub(crate) home: Option<ClusterId>,
    /// The name of a site or a cluster. Empty: unknown.
    pub(crate) writer_site: String,
}

/// An unfinished multipart upload, according to the tables.
#[derive(Clone, Debug)]
pub(crate) struct MultipartView {
    pub(crate) id: VersionId,
    /// The cluster of its last published part.
    pub(crate) stored_in: Option<ClusterId>,
    /// All clusters that are not retired.
    pub(crate) clusters: Vec<ClusterId>,
}

#[derive(Debug, Default)]
struct EpochReports {
    epoch: Option<Epoch>,
    since: Instant,
    reports: BTreeMap<ClusterId, Report>,
    conflicts: BTreeMap<ClusterId, EpochConflict>,
    witnesses: BTreeMap<ClusterId, Witness>,
    /// The cluster that the latest part of each multipart upload was assigned to.
    multiparts: BTreeMap<VersionId, ClusterId>,
}

/// Tracks reports from an earlier epoch of a cluster that keep arriving while a later leader also reports.
#[derive(Clone, Copy, Debug)]
struct EpochConflict {
    since: Instant,
    latest: Instant,
    is_logged: bool,
}

/// Total size of the files that were assigned to a cluster, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct AssignedBytes {
    /// The total used for balancing. Files of unknown size count with an assumed size.
    load: u64,
    /// The total used to check for free space. It excludes files of unknown size.
    known: u64,
}

/// The last report of one cluster.
#[derive(Debug)]
struct Report {
    /// The epoch of the cluster's leader.
    epoch: Epoch,
    level: FeatureLevel,
    received: Instant,
    /// When the first report of the cluster's current leader arrived.
    first_received: Instant,
    /// When the cluster last reported that it accepts files. Defaults to the start of the names group's epoch.
    accepted: Instant,
    status: Arc<ClusterStatus>,
    registered: Arc<Cluster>,
    /// The size of the files assigned between the last two reports. It is kept because the cluster's own count lags
    /// behind by up to one report.
    assigned_before: AssignedBytes,
    assigned_since: AssignedBytes,
}

/// A report with its age, and whether the cluster receives new files.
#[derive(Clone, Debug)]
pub(crate) struct ReportView {
    /// The report, exactly as the cluster sent it.
    pub(crate) status: Arc<ClusterStatus>,
    pub(crate) age: Duration,
    /// The time since the first report of the cluster's current leader.
    pub(crate) reporting_for: Duration,
    /// The feature level in force in the cluster. A cluster that reports none counts as being at the first level.
    pub(crate) level: FeatureLevel,
    /// Why the cluster receives no new files; `None` if it does.
    pub(crate) refuses_because: Option<String>,
    /// See [`Candidate::strength`].
    pub(crate) strength: f64,
    /// The cluster has only just begun to refuse files, as it does for a moment after an election.
    pub(crate) refuses_briefly: bool,
}

/// Counts the nodes that are to hold chunks, including those that are down.
pub(crate) fn count_storage_nodes(status: &ClusterStatus) -> usize {
    let leaves = |state| matches!(state, NodeState::Draining | NodeState::Drained | NodeState::Gone);
    status.nodes.iter().filter(|node| !node.arbiter && !leaves(node.state())).count()
}

impl ClusterReports {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, received: Mutex::default() }
    }

    /// Stores a cluster's report together with the cluster's updated row. `epoch` is the cluster's epoch when it sent
    /// the report; `ours` is the names group's epoch when the report arrived.
    /// Errors: `Stale`: the cluster has reported in a later epoch already.
    pub(crate) fn record_report(
        &self,
        ours: Epoch,
        epoch: Epoch,
        level: FeatureLevel,
        status: ClusterStatus,
        registered: Cluster,
    ) -> Result<(), Refusal> {
        let received = self.clock.now();
        let id = registered.id;
        let mut current = self.lock_for_epoch(ours);
        current.check_epoch(id, epoch, received)?;
        let accepted_before = current.reports.get(&id).map_or(current.since, |last| last.accepted);
        let same_leader = current.reports.get(&id).filter(|last| last.epoch == epoch);
        let report = Report {
            first_received: same_leader.map_or(received, |last| last.first_received),
            accepted: if status.accepts_files { received } else { accepted_before },
            epoch,
            level,
            received,
            status: Arc::new(status),
            registered: Arc::new(registered),
            assigned_before: current.reports.get(&id).map(|last| last.assigned_since).unwrap_or_default(),
            assigned_since: AssignedBytes::default(),
        };
        current.reports.insert(id, report);
        Ok(())
    }

    /// Records a mark of the cluster's history, and returns the earlier ones.
    pub(crate) fn record_mark(&self, ours: Epoch, id: ClusterId, mark: Option<HistoryMark>) -> Vec<HistoryMark> {
        let mut current = self.lock_for_epoch(ours);
        let witness = current.witnesses.entry(id).or_default();
        let earlier = witness.marks();
        witness.record(mark);
        earlier
    }

    pub(crate) fn forget_marks(&self, ours: Epoch, id: ClusterId) {
        self.lock_for_epoch(ours).witnesses.remove(&id);
    }

    /// Checks that the cluster has not reported an epoch later than `epoch` during our epoch `ours`.
    /// Errors: `Stale`: the cluster has reported a later epoch.
    pub(crate) fn check_epoch(&self, ours: Epoch, id: ClusterId, epoch: Epoch) -> Result<(), Refusal> {
        self.lock_for_epoch(ours).check_epoch(id, epoch, self.clock.now())
    }

    /// Time since the cluster's last report. If the cluster has not reported during our epoch `ours`, the time since
    /// that epoch began.
    pub(crate) fn silence(&self, ours: Epoch, id: ClusterId) -> Duration {
        let current = self.lock_for_epoch(ours);
        let last = current.reports.get(&id).map_or(current.since, |report| report.received);
        self.clock.now().since(last)
    }

    /// Chooses a cluster for a file of `size_hint` bytes (`None`: unknown) and adds the file to the cluster's
    /// in-flight bytes.
    /// Errors: `Full` or `Retry`: see [`choose`].
    pub(crate) fn assign(
        &self,
        ours: Epoch,
        size_hint: Option<u64>,
        criteria: &Criteria,
        policy: Policy,
        random: &Random,
    ) -> Result<ClusterId, Refusal> {
        let now = self.clock.now();
        let mut current = self.lock_for_epoch(ours);
        let mut candidates = current.candidates(criteria, size_hint, now, policy);
        prefer(&mut candidates, size_hint, policy, |id| Some(*id) == criteria.home);
        let near = current.clusters_near(&criteria.writer_site);
        prefer(&mut candidates, size_hint, policy, |id| near.contains(id));
        let chosen = choose(&candidates, size_hint, policy, random);
        let chosen = chosen.map_err(|refusal| current.explain(refusal, &criteria.allowed))?;
        current.count_assignment(chosen, size_hint);
        Ok(chosen)
    }

    /// Like [`ClusterReports::assign`], for a part of `multipart`.
    pub(crate) fn assign_part(
        &self,
        ours: Epoch,
        multipart: &MultipartView,
        size_hint: Option<u64>,
        criteria: &Criteria,
        policy: Policy,
        random: &Random,
    ) -> Result<ClusterId, Refusal> {
        let now = self.clock.now();
        let mut current = self.lock_for_epoch(ours);
        let candidates = current.candidates(criteria, size_hint, now, policy);
        let is_awaited = |id: &ClusterId| criteria.allowed.contains(*id) && !criteria.avoided.contains(id);
        let is_new_leader = now.since(current.since) <= policy.silence_max;
        let unreported = multipart.clusters.iter().filter(|id| is_new_leader && !current.reports.contains_key(*id));
        let pausing = current.reports.iter().filter(|(_, report)| {
            report.refuses_briefly(now, policy) && !no_space::is_reason(&report.status.refuses_because)
        });
        let part = Part {
            multipart: multipart.id,
            size_hint,
            earlier: multipart.stored_in.into_iter().chain(current.multiparts.get(&multipart.id).copied()).collect(),
            home: criteria.home,
            near: current.clusters_near(&criteria.writer_site),
            unreported: unreported.copied().filter(is_awaited).collect(),
            pausing: pausing.map(|(id, _)| *id).filter(is_awaited).collect(),
        };
        let chosen = match part_placement::choose(&candidates, &part, policy) {
            Choice::Cluster(id) => id,
            Choice::Wait => return Err(current.explain(Refusal::no_available_cluster(), &criteria.allowed)),
            // The ordinary placement gives the reason.
            Choice::Nowhere => choose(&candidates, size_hint, policy, random)
                .map_err(|refusal| current.explain(refusal, &criteria.allowed))?,
        };
        current.count_assignment(chosen, size_hint);
        current.multiparts.insert(multipart.id, chosen);
        if current.multiparts.len() > MULTIPARTS_MAX {
            current.multiparts.pop_first();
        }
        Ok(chosen)
    }

    /// Whether the cluster `id` has reported recently, accepts files and has free space.
    pub(crate) fn accepts_files(&self, id: ClusterId, policy: Policy) -> bool {
        let candidate =
            self.received.lock().reports.get(&id).map(|report| report.candidate(id, self.clock.now(), policy));
        candidate.is_some_and(|candidate| refusal_reason(&candidate, policy).is_none())
    }

    /// The room in the `allowed` clusters. `None` until one of them has reported its disks.
    pub(crate) fn room(&self, allowed: &AllowedClusters, redundancy: Redundancy, policy: Policy) -> Option<Room> {
        self.measure(allowed, &[], policy, |offers| Room::of(offers, redundancy, policy))
    }

    /// Like [`Self::room`], within the cluster `id`.
    pub(crate) fn room_of(&self, id: ClusterId, policy: Policy) -> Option<Room> {
        let measure = |offers: &[Offer<'_>]| {
            let own = offers.iter().filter(|offer| offer.status.cluster_id.as_ref() == id.bytes());
            Room::of(&Vec::from_iter(own.copied()), Redundancy::DEFAULT, policy)
        };
        self.measure(&AllowedClusters::default(), &[], policy, measure).filter(|room| room.capacity > 0)
    }

    /// Applies `measure` to the reports of the `allowed` clusters that show disks. Returns `None` if there are none,
    /// or unless every node of the clusters `required` has reported or is declared dead.
    pub(crate) fn measure<T>(
        &self,
        allowed: &AllowedClusters,
        required: &[ClusterId],
        policy: Policy,
        measure: impl FnOnce(&[Offer<'_>]) -> T,
    ) -> Option<T> {
        let now = self.clock.now();
        let received = self.received.lock();
        let is_complete = |report: &Report| room::is_complete(&report.status, now.since(report.received), policy);
        if !required.iter().all(|id| received.reports.get(id).is_some_and(is_complete)) {
            return None;
        }
        let with_disks =
            received.within(allowed).filter(|it| it.status.load.is_some_and(|load| load.capacity_bytes > 0));
        let offers = Vec::from_iter(with_disks.map(|report| {
            let reason = report.status.refuses_because.as_str();
            let is_pausing = report.refuses_briefly(now, policy) && !no_space::is_reason(reason);
            let is_willing = report.status.accepts_files || is_pausing || reason == no_space::CHUNK_DISKS;
            Offer { status: &report.status, is_open: is_willing && now.since(report.received) <= policy.silence_max }
        }));
        (!offers.is_empty()).then(|| measure(&offers))
    }

    /// The row of a cluster that has reported in our epoch `ours`.
    pub(crate) fn registered_cluster(&self, ours: Epoch, id: ClusterId) -> Option<Arc<Cluster>> {
        self.lock_for_epoch(ours).reports.get(&id).map(|report| Arc::clone(&report.registered))
    }

    /// The node that leads the cluster, according to the cluster's last report.
    pub(crate) fn leader_of(&self, id: ClusterId) -> Option<NodeId> {
        self.received.lock().reports.get(&id)?.status.leader_node_id.map(NodeId::new)
    }

    pub(crate) fn all(&self, policy: Policy) -> BTreeMap<ClusterId, ReportView> {
        let now = self.clock.now();
        let view = |(id, report): (&ClusterId, &Report)| {
            let reason = refusal_reason(&report.candidate(*id, now, policy), policy);
            let own = report.status.refuses_because.as_str();
            // The cluster's own reason is more specific, unless its report is outdated.
            let use_own = !own.is_empty() && now.since(report.received) <= policy.silence_max;
            let shown = ReportView {
                level: report.level,
                refuses_briefly: report.refuses_briefly(now, policy),
                strength: report.candidate(*id, now, policy).strength(),
                status: Arc::clone(&report.status),
                age: now.since(report.received),
                reporting_for: now.since(report.first_received),
                refuses_because: reason.map(|reason| if use_own { own.to_owned() } else { reason }),
            };
            (*id, shown)
        };
        self.received.lock().reports.iter().map(view).collect()
    }

    /// Discards the reports received in other epochs of the names group.
    pub(crate) fn enter_epoch(&self, ours: Epoch) {
        drop(self.lock_for_epoch(ours));
    }

    /// The reports of epoch `ours` of the names group. Discards those received in other epochs.
    fn lock_for_epoch(&self, ours: Epoch) -> MutexGuard<'_, EpochReports> {
        let mut current = self.received.lock();
        if current.epoch != Some(ours) {
            *current = EpochReports { epoch: Some(ours), since: self.clock.now(), ..EpochReports::default() };
        }
        current
    }
}

impl EpochReports {
    fn within(&self, allowed: &AllowedClusters) -> impl Iterator<Item = &Report> {
        self.reports.values().filter(move |report| allowed.contains(report.registered.id))
    }

    /// The allowed clusters, without the avoided ones if another can take the file.
    fn candidates(
        &self,
        criteria: &Criteria,
        size_hint: Option<u64>,
        now: Instant,
        policy: Policy,
    ) -> Vec<Candidate<ClusterId>> {
        let reports = self.within(&criteria.allowed);
        let mut candidates = Vec::from_iter(reports.map(|report| report.candidate(report.registered.id, now, policy)));
        prefer(&mut candidates, size_hint, policy, |id| !criteria.avoided.contains(id));
        candidates
    }

    /// The clusters in the site `name`, or else in the site of the cluster `name`. The clusters without a site count
    /// as one site here.
    fn clusters_near(&self, name: &str) -> Vec<ClusterId> {
        if name.is_empty() {
            return Vec::new();
        }
        let clusters = || self.reports.values().map(|report| &report.registered);
        let own = clusters().find(|it| it.site == name).or_else(|| clusters().find(|it| it.name == name));
        clusters().filter(|it| own.is_some_and(|own| own.site == it.site)).map(|it| it.id).collect()
    }

    fn count_assignment(&mut self, id: ClusterId, size_hint: Option<u64>) {
        if let Some(Report { assigned_since, .. }) = self.reports.get_mut(&id) {
            assigned_since.load = assigned_since.load.saturating_add(load_bytes(size_hint));
            assigned_since.known = assigned_since.known.saturating_add(size_hint.unwrap_or(0));
        }
    }

    /// Says in `refusal` that the bucket has a place, but not which, because the writer may not own the bucket (P9). If
    /// a metadata disk is full, names that disk in the hint of an out-of-space refusal. Adding chunk disks would not
    /// help in that case.
    fn explain(&self, mut refusal: Refusal, allowed: &AllowedClusters) -> Refusal {
        if !allowed.place.is_anywhere() {
            let message = format!("in the bucket's place, {}", refusal.message());
            let remedy = "an administrator can change the place with `dbfs bucket set NAME --place LIST`";
            let hint = format!("{}; {remedy}", refusal.hint_text());
            refusal = Refusal::new(refusal.kind(), refusal.error_code(), message).hint(hint);
        }
        let mut reasons = self.within(allowed).map(|report| report.status.refuses_because.as_str());
        match reasons.find(|reason| no_space::is_node_metadata(reason)) {
            Some(reason) if refusal.kind() == Kind::Full => refusal.hint(format!("{reason}: free some space there")),
            _ => refusal,
        }
    }

    /// Checks that the cluster has no leader with an epoch later than `epoch`.
    /// Errors: `Stale`: a later leader has reported.
    fn check_epoch(&mut self, id: ClusterId, epoch: Epoch, now: Instant) -> Result<(), Refusal> {
        let is_over = |then: Instant| now.since(then) > LEADER_SILENCE_MAX;
        let later = self.reports.get(&id).filter(|last| last.epoch > epoch && !is_over(last.received));
        let Some(known) = later.map(|last| last.epoch) else {
            return Ok(());
        };
        let begun = EpochConflict { since: now, latest: now, is_logged: false };
        let conflict = self.conflicts.entry(id).or_insert(begun);
        if is_over(conflict.latest) {
            *conflict = begun;
        }
        conflict.latest = now;
        if is_over(conflict.since) {
            if !conflict.is_logged {
                conflict.is_logged = true;
                tracing::error!(
                    cluster = %id,
                    "two processes claim to lead the cluster: find out who uses a certificate of its nodes"
                );
            }
            return Ok(());
        }
        Err(Refusal::new(
            Kind::Stale,
            ErrorCode::ClusterEpoch,
            format!("cluster {id} has a later leader: epoch {known}, not {epoch}"),
        ))
    }
}

impl Report {
    fn refuses_briefly(&self, now: Instant, policy: Policy) -> bool {
        !self.status.accepts_files && now.since(self.accepted) <= policy.silence_max
    }

    fn candidate(&self, id: ClusterId, now: Instant, policy: Policy) -> Candidate<ClusterId> {
        let load = self.status.load.unwrap_or_default();
        Candidate {
            id,
            silent_for: now.since(self.received),
            accepts_files: self.status.accepts_files,
            is_full: no_space::is_reason(&self.status.refuses_because),
            cpu_permille: load.cpu_permille,
            memory_permille: load.memory_permille,
            capacity_bytes: load.capacity_bytes,
            free_bytes: load.free_bytes,
            room_bytes: room::in_cluster(&self.status, proto::COPIES_DEFAULT, 0, policy),
            in_flight_bytes: load
                .in_flight_bytes
                .saturating_add(self.assigned_before.load)
                .saturating_add(self.assigned_since.load),
            known_in_flight_bytes: load
                .in_flight_bytes
                .saturating_add(self.assigned_before.known)
                .saturating_add(self.assigned_since.known),
        }
    }
}

#[cfg(test)]
mod tests;

/// A report older than this is treated as missing.
pub(crate) const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
