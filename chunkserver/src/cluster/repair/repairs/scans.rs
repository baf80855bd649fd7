//! Records the [findings](crate::cluster::repair::findings) of the leader's scans, and the damaged copies.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, VersionId};
use common::time::Instant;

use super::Repairs;
use crate::cluster::core::drain::Obstacle;
use crate::cluster::core::spread::Domains;
use crate::cluster::repair::damage_log::ChunkDamage;
use crate::cluster::repair::findings::{MisplacedCount, SurveyProgress};

impl Repairs {
    /// Suspends or resumes repair, and withdraws the progress of the scans that have started again. `unseen` counts the
    /// chunks that the survey has yet to examine.
    pub(crate) fn begin_survey_step(&self, held_because: Option<String>, unseen: u64, progress: &SurveyProgress) {
        let findings = &mut self.state.lock().findings;
        findings.held_because = held_because;
        findings.unseen = unseen;
        findings.has_scanned &= progress.has_scanned;
        findings.examined.retain(|disk| progress.examined.contains(disk));
    }

    /// Records which scans are complete. The recorded unreadable chunks must include their results.
    pub(crate) fn record_survey_progress(&self, progress: SurveyProgress) {
        let findings = &mut self.state.lock().findings;
        findings.has_scanned = progress.has_scanned;
        findings.examined = progress.examined;
    }

    /// The chunks without a readable copy as of the last complete scan, sorted.
    pub(crate) fn unreadable(&self) -> Vec<AttemptId> {
        self.state.lock().findings.unreadable.clone()
    }

    /// The chunks that have no readable copy now, if they differ from [`Repairs::unreadable`].
    pub(crate) fn unreadable_if_changed(&self) -> Option<Vec<AttemptId>> {
        let state = self.state.lock();
        let unreadable = state.queue.unreadable();
        (unreadable != state.findings.unreadable).then_some(unreadable)
    }

    /// Records the chunks without a readable copy, and the versions that contain them.
    pub(crate) fn record_unreadable(&self, chunks: Vec<AttemptId>, versions: Vec<VersionId>) {
        let findings = &mut self.state.lock().findings;
        findings.unreadable = chunks;
        findings.damaged = versions;
    }

    /// The result of a complete pass replaces that of the previous pass. A partial result can only raise it.
    pub(crate) fn record_contradictions(&self, found: u64, is_complete: bool) {
        let findings = &mut self.state.lock().findings;
        findings.contradictions = if is_complete { found } else { findings.contradictions.max(found) };
    }

    /// Like [`Self::record_contradictions`], for the chunks with a replication factor of 1.
    pub(crate) fn record_unreplicated(&self, found: u64, is_complete: bool) {
        let findings = &mut self.state.lock().findings;
        findings.unreplicated = if is_complete { found } else { findings.unreplicated.max(found) };
    }

    /// Returns `None` if the misplaced chunks have not been counted for `domains`.
    pub(crate) fn count_misplaced(&self, domains: &Domains) -> Option<u64> {
        let findings = &self.state.lock().findings;
        findings.misplaced.as_ref().filter(|count| count.domains == *domains).map(|count| count.chunks)
    }

    pub(crate) fn record_misplaced(&self, domains: Domains, chunks: u64) {
        self.state.lock().findings.misplaced = Some(MisplacedCount { domains, chunks });
    }

    pub(crate) fn forget_misplaced(&self) {
        self.state.lock().findings.misplaced = None;
    }

    /// Records whether some misplaced chunks cannot move, because no better node has room.
    pub(crate) fn record_lack_of_room(&self, lacks_room: bool) {
        self.state.lock().findings.misplaced_lack_room = lacks_room;
    }

    pub(crate) fn record_drain_obstacles(&self, by_disk: BTreeMap<i64, BTreeSet<Obstacle>>) {
        self.state.lock().findings.drain_obstacles = by_disk;
    }

    /// The chunks with a listed damaged copy that is not repaired yet.
    pub(crate) fn unrepaired_damage(&self) -> BTreeSet<AttemptId> {
        self.state.lock().damage.unrepaired()
    }

    /// Updates the list of damaged copies. `None` means that the chunk was deleted.
    pub(crate) fn record_damage(&self, chunks: BTreeMap<AttemptId, Option<ChunkDamage>>, now: Instant) {
        let damage = &mut self.state.lock().damage;
        for (attempt, chunk) in chunks {
            damage.update(attempt, chunk, now);
        }
    }
}
