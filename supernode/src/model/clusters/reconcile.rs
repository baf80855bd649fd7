//! Compares one version with its bucket's policy: releases surplus locations, and records needed copies in the backlog.
//!
//! Invariant (P6): damage is silent until a copy is read, so only [`Reconciler::apply_verdict`] releases a location in
//! a cluster that is not retired. Below level `VERIFIED_COPIES`, any command does so, and the leader withholds those
//! that would. A copy that has moved is released only if the verdict says that its replacement is as tolerant.

use common::ids::{BucketId, Digest, UploadId, VersionId};
use common::lifecycle::Session;
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::core::next_step::{
    Candidate, CopyState, Demand, NextStep, has_enough_copies, next_step, replacement, step_before_release,
};
use crate::core::place::Place;
use crate::model::buckets::{bucket, settings};
use crate::model::clusters::backlog::{self, Task, TaskKind};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::departure::{self, Departure};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::{held, observation, place, policy, siblings, spread};
use crate::model::levels;
use crate::model::safeguard::{self, Target};
use crate::model::uploads::session::{self, End};
use crate::model::versions::version;

/// After this many failed copies, a part may go to another cluster than the other parts of its object.
const FAILURES_BEFORE_ANY_TARGET: u32 = 3;
/// After this many failed copies, a version that was chosen for rebalancing stays where it is.
const REBALANCE_FAILURES_MAX: u32 = 4;

/// A version or a held upload whose content is in at least one cluster.
pub(crate) struct StoredFile {
    pub(crate) bucket: BucketId,
    pub(crate) size_bytes: u64,
    pub(crate) digest: Digest,
    pub(crate) locations: Vec<Location>,
    pub(crate) held: bool,
}

impl StoredFile {
    pub(crate) fn find(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Self>> {
        let (bucket, size_bytes, digest, first) = match version::by_id(tables, id)? {
            Some(row) if row.cluster == ClusterNumber::NONE => return Ok(None),
            Some(row) => (row.bucket, row.size_bytes, row.digest, row.cluster),
            None => match held::find(tables, id.upload())? {
                Some(row) => (row.bucket, row.size_bytes, row.digest, ClusterNumber::NONE),
                None => return Ok(None),
            },
        };
        let locations = location::of(tables, id, first)?;
        Ok(Some(Self { bucket, size_bytes, digest, locations, held: first == ClusterNumber::NONE }))
    }

    fn location_in(&self, cluster: ClusterNumber) -> Option<&Location> {
        self.locations.iter().find(|location| location.cluster == cluster)
    }

    pub(crate) fn is_in(&self, cluster: ClusterNumber) -> bool {
        self.location_in(cluster).is_some()
    }

    fn state_in(&self, cluster: ClusterNumber) -> CopyState {
        match self.location_in(cluster) {
            None => CopyState::Absent,
            // A damaged location of a held upload counts as intact, because it is replaced only after publication.
            Some(location) if location.damaged && !self.held => CopyState::Damaged,
            Some(_) => CopyState::Intact,
        }
    }

    fn locations_in(&self, clusters: &[ClusterNumber]) -> Vec<Location> {
        self.locations.iter().filter(|location| clusters.contains(&location.cluster)).copied().collect()
    }

    /// Whether a new copy in `target` would release another location at once, because of the feature level.
    pub(crate) fn copy_releases_unread(&self, tables: &Connection, target: ClusterNumber) -> rusqlite::Result<bool> {
        if self.held || verifies_copies(tables)? {
            return Ok(false);
        }
        let others = self.locations.iter().filter(|location| location.cluster != target).count();
        Ok(others >= policy::of(tables, self.bucket)?.clusters as usize)
    }
}

/// Whether the group knows verdicts about copies, and dead clusters.
pub(crate) fn verifies_copies(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? >= levels::VERIFIED_COPIES)
}

/// A version, and the rows that decide its next step.
struct Case {
    id: VersionId,
    file: StoredFile,
    place: Place,
    earlier: Option<Task>,
    failures: u32,
    /// The version's row of `departures`.
    recorded: Departure,
    /// That row, as far as it still applies.
    departure: Departure,
    /// Its copies outside the place may be in a tier, so they count until the leader has found them on disks.
    needs_survey: bool,
}

/// A version with its next step.
struct Plan<'a> {
    case: Case,
    candidates: Vec<Candidate<'a, ClusterNumber>>,
    wanted: u32,
    step: NextStep<ClusterNumber>,
}

impl Plan<'_> {
    /// Whether the next copy only replaces an intact one. The copies of a drain count as missing.
    fn is_move(&self) -> bool {
        (self.case.departure.misplaced || self.case.departure.is_rebalancing())
            && !self.case.file.held
            && !self.candidates.iter().any(|one| one.draining && one.has_copy())
            && has_enough_copies(&self.candidates, self.wanted)
    }

    /// `None` if the version matches its bucket's policy.
    fn need(&self) -> Option<TaskKind> {
        match self.step {
            NextStep::Release(_) => self.case.needs_survey.then_some(TaskKind::Survey),
            NextStep::Copy { .. } | NextStep::NoTarget { .. } if self.is_move() => Some(TaskKind::Move),
            NextStep::Copy { .. } | NextStep::NoTarget { .. } => Some(TaskKind::Copy),
            NextStep::Verify { .. } => Some(TaskKind::Verify),
            NextStep::KeepSurplus => Some(TaskKind::Release),
            NextStep::Lost => Some(TaskKind::Lost),
        }
    }
}

/// The checks that must pass before the surplus locations of a version are released.
#[derive(Default)]
pub(crate) struct Verification {
    /// The locations that must be read. Empty if no release is due.
    pub(crate) kept: Vec<Location>,
    /// The surplus locations that later ones replace.
    pub(crate) replaced: Vec<Location>,
    /// The clusters whose copies must survive as many failures as those. None if an administrator has accepted fewer.
    pub(crate) replacing: Vec<ClusterNumber>,
    /// Whether a verdict has said that they do not.
    pub(crate) is_weaker: bool,
}

/// Reconciles versions within one command.
pub(crate) struct Reconciler<'a> {
    tables: &'a Connection,
    now: ClusterTime,
    clusters: Vec<ClusterCondition>,
    /// See [`spread::is_enforced`].
    enforces_sites: bool,
}

impl<'a> Reconciler<'a> {
    pub(crate) fn new(tables: &'a Connection, now: ClusterTime) -> rusqlite::Result<Self> {
        Ok(Self { tables, now, clusters: condition::all(tables)?, enforces_sites: spread::is_enforced(tables)? })
    }

    fn cluster(&self, number: ClusterNumber) -> Option<&ClusterCondition> {
        self.clusters.iter().find(|one| one.number == number)
    }

    const fn has_several_clusters(&self) -> bool {
        self.clusters.len() > 1
    }

    pub(crate) fn accepts_copies(&self, cluster: ClusterNumber) -> bool {
        self.clusters.iter().any(|one| one.number == cluster && one.accepts_copies())
    }

    pub(crate) fn is_draining(&self, cluster: ClusterNumber) -> bool {
        self.clusters.iter().any(|one| one.number == cluster && one.draining)
    }

    /// The locations of `file` in clusters that `place` does not allow.
    fn outside(&self, file: &StoredFile, place: &Place) -> Vec<Location> {
        let is_outside = |location: &&Location| self.cluster(location.cluster).is_some_and(|one| !one.is_in(place));
        file.locations.iter().filter(is_outside).copied().collect()
    }

    /// The locations of the version that are outside its bucket's place.
    pub(crate) fn misplaced_locations(&self, id: VersionId) -> rusqlite::Result<Vec<Location>> {
        let Some(file) = StoredFile::find(self.tables, id)? else { return Ok(Vec::new()) };
        Ok(self.outside(&file, &place::of(self.tables, file.bucket)?))
    }

    /// Whether the bucket's place has excluded the target of `task`, which the scan has yet to reach.
    pub(crate) fn has_forbidden_target(&self, task: Task) -> rusqlite::Result<bool> {
        let Some(file) = StoredFile::find(self.tables, task.version)? else { return Ok(false) };
        let place = place::of(self.tables, file.bucket)?;
        Ok(self.cluster(task.target).is_some_and(|target| !target.is_in(&place)))
    }

    fn read_case(&self, id: VersionId) -> rusqlite::Result<Option<Case>> {
        let Some(file) = StoredFile::find(self.tables, id)? else {
            return Ok(None);
        };
        let earlier = backlog::find(self.tables, id)?;
        let place = place::of(self.tables, file.bucket)?;
        // Only the start of a rebalancing writes a departure before the row in the backlog.
        let recorded = if earlier.is_some() || self.has_several_clusters() {
            departure::of(self.tables, id, file.size_bytes)?
        } else {
            Departure::none(id, file.size_bytes)
        };
        let is_outside = !self.outside(&file, &place).is_empty();
        let needs_survey =
            is_outside && !file.held && !recorded.misplaced && policy::moves_to_tier(self.tables, file.bucket)?;
        let departure = Departure { misplaced: is_outside && !needs_survey, ..recorded };
        let failures = earlier.map_or(0, |task| task.failures);
        let mut case = Case { id, file, place, earlier, failures, recorded, departure, needs_survey };
        if is_outside || !self.may_rebalance(&case)? {
            case.departure.end_rebalancing();
        }
        Ok(Some(case))
    }

    fn may_rebalance(&self, case: &Case) -> rusqlite::Result<bool> {
        let Some((source, target)) = self.cluster(case.departure.source).zip(self.cluster(case.departure.target))
        else {
            return Ok(false);
        };
        let can_advance = match case.file.state_in(target.number) {
            CopyState::Absent => source.reports && target.accepts_copies() && case.failures < REBALANCE_FAILURES_MAX,
            CopyState::Damaged => false,
            CopyState::Intact => true,
        };
        Ok(can_advance
            && case.file.is_in(source.number)
            && target.is_in(&case.place)
            && spread::are_partners(self.tables, source, target)?)
    }

    fn candidate<'c>(&self, case: &Case, cluster: &'c ClusterCondition) -> Candidate<'c, ClusterNumber> {
        let &ClusterCondition { number, reports, dead, draining, weight, .. } = cluster;
        let content = case.file.state_in(number);
        let is_in_place = cluster.is_in(&case.place);
        let location = case.file.location_in(number).filter(|_| self.enforces_sites);
        Candidate {
            id: number,
            domain: if self.enforces_sites { cluster.domain() } else { &cluster.site },
            reports,
            dead,
            draining,
            weight,
            content,
            has_sibling: false,
            is_allowed: is_in_place || (case.needs_survey && content == CopyState::Intact),
            is_tolerant: true,
            is_released_first: !is_in_place || number == case.departure.source,
            sequence: location.map_or(0, |location| location.stored_as.get()),
        }
    }

    /// Estimates from the clusters' layouts where a copy could replace those that must leave.
    fn mark_tolerant(&self, case: &Case, candidates: &mut [Candidate<'_, ClusterNumber>]) -> rusqlite::Result<()> {
        let leaving = candidates.iter().filter(|one| one.has_copy() && !one.may_keep_copy());
        let leaving = Vec::from_iter(leaving.map(|one| one.id));
        if leaving.is_empty() || !self.enforces_sites {
            return Ok(());
        }
        let settings = settings::of_bucket(self.tables, case.file.bucket)?;
        let copies = bucket::by_id(self.tables, case.file.bucket)?.map_or(proto::COPIES_DEFAULT, |it| it.copies);
        let code = settings.erasure.and_then(|policy| policy.code);
        let observations = observation::all(self.tables)?;
        let expected = |number| observation::find(&observations, number).layout().tolerance(copies, code);
        for one in candidates {
            let is_tolerant = leaving.iter().all(|other| expected(one.id).covers(expected(*other)));
            one.is_tolerant = is_tolerant || settings.accept_lower_tolerance;
        }
        Ok(())
    }

    fn demand(&self, case: &Case) -> rusqlite::Result<Demand> {
        let clusters = policy::of(self.tables, case.file.bucket)?.clusters;
        // A version that has lacked a copy spans the present sites. A new site alone moves no other version.
        let is_incomplete = case.file.held || case.earlier.is_some_and(|task| task.need == TaskKind::Copy);
        let domains = if is_incomplete || clusters <= 1 {
            clusters
        } else {
            spread::promised_domains(self.tables, case.file.bucket, &spread::usable(&self.clusters, &case.place))?
                as u32
        };
        Ok(Demand { clusters, domains: self.enforces_sites.then_some(domains), is_held: case.file.held })
    }

    /// Writes nothing.
    fn plan(&self, id: VersionId) -> rusqlite::Result<Option<Plan<'_>>> {
        let Some(mut case) = self.read_case(id)? else {
            return Ok(None);
        };
        let is_held = case.file.held;
        let failures = case.failures;
        let follows_siblings = self.has_several_clusters() && failures < FAILURES_BEFORE_ANY_TARGET;
        let siblings = if follows_siblings { siblings::find(self.tables, id, is_held)? } else { None };
        let has_sibling = |number| siblings.as_ref().is_some_and(|it| it.clusters.contains(&number));
        let candidates = self.clusters.iter().map(|one| self.candidate(&case, one));
        let mut candidates =
            Vec::from_iter(candidates.map(|one| Candidate { has_sibling: has_sibling(one.id), ..one }));
        let demand = self.demand(&case)?;
        // Neither a missing copy nor a publication waits for a tolerant cluster.
        if !is_held && has_enough_copies(&candidates, demand.clusters) {
            self.mark_tolerant(&case, &mut candidates)?;
        }
        let seed = siblings.as_ref().map_or_else(|| placement_seed(id, failures), |it| placement_seed(it.object, 0));
        let mut step = match next_step(&candidates, demand, seed) {
            NextStep::Release(surplus) if surplus.is_empty() => NextStep::Release(surplus),
            NextStep::Release(_) if !safeguard::allows(self.tables, Target::SurplusCopy)? => NextStep::KeepSurplus,
            NextStep::Release(surplus) if !is_held && verifies_copies(self.tables)? => {
                step_before_release(&candidates, &surplus)
            }
            step => step,
        };
        // Only a version that needs nothing else is copied for rebalancing.
        let Departure { source, target, .. } = case.departure;
        if case.departure.is_rebalancing() && !case.file.is_in(target) {
            match step {
                NextStep::Release(_) => step = NextStep::Copy { source, target },
                _ => case.departure.end_rebalancing(),
            }
        }
        Ok(Some(Plan { case, candidates, wanted: demand.clusters, step }))
    }

    pub(crate) fn verification(&self, id: VersionId) -> rusqlite::Result<Verification> {
        let Some(Plan { case, candidates, step: NextStep::Verify { kept, surplus }, .. }) = self.plan(id)? else {
            return Ok(Verification::default());
        };
        let moved = replacement(&candidates, &kept, &surplus);
        let is_compared =
            !moved.old.is_empty() && !settings::of_bucket(self.tables, case.file.bucket)?.accept_lower_tolerance;
        Ok(Verification {
            kept: case.file.locations_in(&kept),
            replaced: case.file.locations_in(&moved.old),
            replacing: if is_compared { moved.new } else { Vec::new() },
            is_weaker: case.departure.weaker,
        })
    }

    /// Whether [`Self::reconcile`] would release a location at once, because of the feature level.
    pub(crate) fn releases_unread(&self, id: VersionId) -> rusqlite::Result<bool> {
        Ok(matches!(self.plan(id)?, Some(Plan { step: NextStep::Release(surplus), .. }) if !surplus.is_empty()))
    }

    /// Records the damage in `verdict`. Releases the surplus locations if all others are among the intact ones, and
    /// were compared with those that they replace.
    pub(crate) fn apply_verdict(&self, verdict: &log::CopyVerdict) -> rusqlite::Result<()> {
        let id = VersionId::new(verdict.version);
        for found in location::rows(self.tables, id)? {
            if verdict.damaged.contains(&found.stored_as.get()) {
                location::set(self.tables, Location { damaged: true, ..found })?;
            }
        }
        if let Some(Plan { case, candidates, step: NextStep::Verify { kept, surplus }, .. }) = self.plan(id)? {
            let lists_all = |list: &[u64], clusters: &[ClusterNumber]| {
                case.file.locations_in(clusters).iter().all(|location| list.contains(&location.stored_as.get()))
            };
            let replaced = replacement(&candidates, &kept, &surplus).old;
            if verdict.lowers_tolerance {
                departure::set(self.tables, Departure { weaker: true, ..case.departure })?;
            } else if lists_all(&verdict.intact, &kept) && lists_all(&verdict.replaced, &replaced) {
                self.release_locations(id, &case.file, &NextStep::Release(surplus))?;
            }
        }
        self.reconcile(id).map(drop)
    }

    /// Ends the survey of a version. It stays if it `is_in_tier`, until a later survey finds its replicas restored.
    pub(crate) fn apply_survey(&self, id: VersionId, is_in_tier: bool) -> rusqlite::Result<()> {
        let task = match backlog::find(self.tables, id)? {
            None if !is_in_tier => self.reconcile(id)?,
            task => task,
        };
        let Some(task) = task.filter(|task| task.need == TaskKind::Survey) else {
            return Ok(());
        };
        if is_in_tier {
            return backlog::remove(self.tables, id);
        }
        departure::set(self.tables, Departure { misplaced: true, ..Departure::none(id, task.size_bytes) })?;
        self.reconcile(id).map(drop)
    }

    /// Begins the move that `order` describes, unless the version has other needs or the move is not permitted.
    pub(crate) fn begin_rebalancing(&self, order: &log::Rebalance) -> rusqlite::Result<()> {
        let id = VersionId::new(order.version);
        let number = |id: &[u8]| self.clusters.iter().find(|one| one.id.bytes() == id).map(|one| one.number);
        let Some((source, target)) = number(&order.source_id).zip(number(&order.target_id)) else { return Ok(()) };
        let may_move = |file: &StoredFile| !file.held && source != target && !file.is_in(target);
        let Some(file) = StoredFile::find(self.tables, id)?.filter(may_move) else {
            return Ok(());
        };
        if backlog::find(self.tables, id)?.is_some() || !safeguard::allows(self.tables, Target::SurplusCopy)? {
            return Ok(());
        }
        departure::set(self.tables, Departure { source, target, ..Departure::none(id, file.size_bytes) })?;
        self.reconcile(id).map(drop)
    }

    /// Returns the version's row in the backlog, if it still needs one.
    pub(crate) fn reconcile(&self, id: VersionId) -> rusqlite::Result<Option<Task>> {
        let Some(plan) = self.plan(id)? else {
            return Ok(None);
        };
        let need = plan.need();
        let Plan { case, step, .. } = plan;
        let Case { earlier, failures, ref file, .. } = case;
        self.release_locations(id, file, &step)?;
        let running = earlier.filter(|task| task.upload.is_some() && self.may_continue(&case, task.target, &step));
        if let (Some(obsolete), None) = (earlier.and_then(|task| task.upload), running) {
            self.abort(obsolete)?;
        }
        self.record_departure(&case, need)?;
        let need = match need {
            Some(need) => need,
            None if earlier.is_none() => return Ok(None),
            None => return backlog::remove(self.tables, id).map(|()| None),
        };
        let (source, target) = match step {
            NextStep::Copy { source, target } => (source, target),
            NextStep::NoTarget { source } => (source, ClusterNumber::NONE),
            NextStep::Release(_) | NextStep::Verify { .. } | NextStep::KeepSurplus | NextStep::Lost => {
                (ClusterNumber::NONE, ClusterNumber::NONE)
            }
        };
        let continued = earlier.filter(|task| task.need == need);

        let task = Task {
            version: id,
            need,
            source,
            target: running.map_or(target, |task| task.target),
            draining: file.locations.iter().any(|location| self.is_draining(location.cluster)),
            held: file.held,
            size_bytes: file.size_bytes,
            since: continued.map_or(self.now, |task| task.since),
            due: continued.map_or(self.now, |task| task.due),
            failures,
            upload: running.and_then(|task| task.upload),
        };
        if earlier != Some(task) {
            backlog::set(self.tables, task)?;
        }
        Ok(Some(task))
    }

    /// Whether a running copy into `target` is still the way to take `step`. A cluster is unavailable during a slow
    /// election, so its copies wait for it, unless another cluster can take them or a writer waits for them.
    fn may_continue(&self, case: &Case, target: ClusterNumber, step: &NextStep<ClusterNumber>) -> bool {
        let NextStep::Copy { target: best, .. } = *step else { return false };
        let Some(target) = self.cluster(target).filter(|one| one.is_in(&case.place)) else { return false };
        let may_wait = self.enforces_sites && !case.file.held && !target.dead && !target.draining;
        target.accepts_copies() || (may_wait && !self.accepts_copies(best))
    }

    fn record_departure(&self, case: &Case, need: Option<TaskKind>) -> rusqlite::Result<()> {
        let departure = match need.filter(|_| !case.file.held) {
            None => Departure::none(case.id, case.file.size_bytes),
            Some(TaskKind::Verify) => case.departure,
            Some(_) => Departure { weaker: false, ..case.departure },
        };
        if departure == case.recorded { Ok(()) } else { departure::set(self.tables, departure) }
    }

    fn abort(&self, upload: UploadId) -> rusqlite::Result<()> {
        match session::by_id(self.tables, upload)?.filter(|session| session.state == Session::Open) {
            Some(open) => session::end(self.tables, &open, &End::Aborted { recorded: false }, self.now),
            None => Ok(()),
        }
    }

    /// Releases the surplus locations and those in retired clusters. A lost version keeps its locations for salvage.
    fn release_locations(
        &self,
        id: VersionId,
        file: &StoredFile,
        step: &NextStep<ClusterNumber>,
    ) -> rusqlite::Result<()> {
        let (kept, released): (Vec<Location>, Vec<Location>) = file.locations.iter().partition(|location| {
            let is_surplus = matches!(step, NextStep::Release(surplus) if surplus.contains(&location.cluster));
            !is_surplus && self.clusters.iter().any(|one| one.number == location.cluster)
        });
        let Some(first) = kept.first().filter(|_| !file.held && !released.is_empty()) else {
            return Ok(());
        };
        released.into_iter().try_for_each(|location| location::release(self.tables, location))?;
        version::set_cluster(self.tables, id, first.cluster)
    }
}

/// A pseudo-random number that is the same on every member. It changes after each failure, so that a retry may select
/// another target.
fn placement_seed(id: VersionId, failures: u32) -> u64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new()
        .update(&id.get().to_le_bytes())
        .update(&failures.to_le_bytes())
        .finalize_xof()
        .fill(&mut bytes);
    u64::from_le_bytes(bytes)
}
