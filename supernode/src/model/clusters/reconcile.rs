//! Compares one version with its bucket's policy: releases surplus locations, and records needed copies in the backlog.
//!
//! Invariant (P6): damage is silent until a copy is read, so only [`Reconciler::apply_verdict`] releases a location in
//! a cluster that is not retired. Below level `VERIFIED_COPIES`, any command does so, and the leader withholds those
//! that would.

use common::ids::{BucketId, Digest, UploadId, VersionId};
use common::lifecycle::Session;
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::core::next_step::{Candidate, CopyState, NextStep, next_step, step_before_release};
use crate::model::clusters::backlog::{self, Task, TaskKind};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::{held, policy, siblings};
use crate::model::levels;
use crate::model::safeguard::{self, Target};
use crate::model::uploads::session::{self, End};
use crate::model::versions::version;

/// After this many failed copies, a part may go to another cluster than the other parts of its object.
const FAILURES_BEFORE_ANY_TARGET: u32 = 3;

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

    fn candidate<'a>(&self, cluster: &'a ClusterCondition, has_sibling: bool) -> Candidate<'a, ClusterNumber> {
        let content = match self.locations.iter().find(|location| location.cluster == cluster.number) {
            None => CopyState::Absent,
            // A damaged location of a held upload counts as intact, because it is replaced only after publication.
            Some(location) if location.damaged && !self.held => CopyState::Damaged,
            Some(_) => CopyState::Intact,
        };
        let &ClusterCondition { number, reports, dead, draining, weight, .. } = cluster;
        Candidate { id: number, site: &cluster.site, reports, dead, draining, weight, content, has_sibling }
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

/// A version with its next step.
struct Plan {
    file: StoredFile,
    earlier: Option<Task>,
    failures: u32,
    step: NextStep<ClusterNumber>,
}

/// Reconciles versions within one command.
pub(crate) struct Reconciler<'a> {
    tables: &'a Connection,
    now: ClusterTime,
    clusters: Vec<ClusterCondition>,
}

impl<'a> Reconciler<'a> {
    pub(crate) fn new(tables: &'a Connection, now: ClusterTime) -> rusqlite::Result<Self> {
        Ok(Self { tables, now, clusters: condition::all(tables)? })
    }

    pub(crate) fn accepts_copies(&self, cluster: ClusterNumber) -> bool {
        self.clusters.iter().any(|one| one.number == cluster && one.accepts_copies())
    }

    pub(crate) fn is_draining(&self, cluster: ClusterNumber) -> bool {
        self.clusters.iter().any(|one| one.number == cluster && one.draining)
    }

    /// Writes nothing.
    fn plan(&self, id: VersionId) -> rusqlite::Result<Option<Plan>> {
        let Some(file) = StoredFile::find(self.tables, id)? else {
            return Ok(None);
        };
        let earlier = backlog::find(self.tables, id)?;
        let failures = earlier.map_or(0, |task| task.failures);
        let siblings = siblings::find(self.tables, id, file.held)?.filter(|_| failures < FAILURES_BEFORE_ANY_TARGET);
        let has_sibling = |number| siblings.as_ref().is_some_and(|it| it.clusters.contains(&number));
        let candidates: Vec<_> = self.clusters.iter().map(|one| file.candidate(one, has_sibling(one.number))).collect();
        let seed = siblings.as_ref().map_or_else(|| placement_seed(id, failures), |it| placement_seed(it.object, 0));
        let step = match next_step(&candidates, policy::of(self.tables, file.bucket)?.clusters, seed) {
            NextStep::Release(surplus) if surplus.is_empty() => NextStep::Release(surplus),
            NextStep::Release(_) if !safeguard::allows(self.tables, Target::SurplusCopy)? => NextStep::KeepSurplus,
            NextStep::Release(surplus) if !file.held && verifies_copies(self.tables)? => {
                step_before_release(&candidates, &surplus)
            }
            step => step,
        };
        Ok(Some(Plan { file, earlier, failures, step }))
    }

    /// The locations that must be read before the version's surplus ones are released. Empty if no release is due.
    pub(crate) fn locations_to_verify(&self, id: VersionId) -> rusqlite::Result<Vec<Location>> {
        Ok(match self.plan(id)? {
            Some(Plan { file, step: NextStep::Verify { kept, .. }, .. }) => file.locations_in(&kept),
            _ => Vec::new(),
        })
    }

    /// Whether [`Self::reconcile`] would release a location at once, because of the feature level.
    pub(crate) fn releases_unread(&self, id: VersionId) -> rusqlite::Result<bool> {
        Ok(matches!(self.plan(id)?, Some(Plan { step: NextStep::Release(surplus), .. }) if !surplus.is_empty()))
    }

    /// Records the damage in `verdict`. Releases the surplus locations if all others are among the intact ones.
    pub(crate) fn apply_verdict(&self, verdict: &log::CopyVerdict) -> rusqlite::Result<()> {
        let id = VersionId::new(verdict.version);
        for found in location::rows(self.tables, id)? {
            if verdict.damaged.contains(&found.stored_as.get()) {
                location::set(self.tables, Location { damaged: true, ..found })?;
            }
        }
        if let Some(Plan { file, step: NextStep::Verify { kept, surplus }, .. }) = self.plan(id)?
            && file.locations_in(&kept).iter().all(|location| verdict.intact.contains(&location.stored_as.get()))
        {
            self.release_locations(id, &file, &NextStep::Release(surplus))?;
        }
        self.reconcile(id).map(drop)
    }

    /// Returns the version's row in the backlog, if it still needs one.
    pub(crate) fn reconcile(&self, id: VersionId) -> rusqlite::Result<Option<Task>> {
        let Some(Plan { file, earlier, failures, step }) = self.plan(id)? else {
            return Ok(None);
        };
        self.release_locations(id, &file, &step)?;
        let is_useful = |task: &Task| matches!(step, NextStep::Copy { .. }) && self.accepts_copies(task.target);
        let running = earlier.filter(|task| task.upload.is_some() && is_useful(task));
        if let (Some(obsolete), None) = (earlier.and_then(|task| task.upload), running) {
            self.abort(obsolete)?;
        }
        let (need, source, target) = match step {
            NextStep::Release(_) if earlier.is_none() => return Ok(None),
            NextStep::Release(_) => return backlog::remove(self.tables, id).map(|()| None),
            NextStep::Copy { source, target } => (TaskKind::Copy, source, target),
            NextStep::NoTarget { source } => (TaskKind::Copy, source, ClusterNumber::NONE),
            NextStep::Verify { .. } => (TaskKind::Verify, ClusterNumber::NONE, ClusterNumber::NONE),
            NextStep::KeepSurplus => (TaskKind::Release, ClusterNumber::NONE, ClusterNumber::NONE),
            NextStep::Lost => (TaskKind::Lost, ClusterNumber::NONE, ClusterNumber::NONE),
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
