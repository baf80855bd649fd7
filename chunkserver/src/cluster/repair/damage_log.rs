//! The damaged copies that `dbfs scrub status` lists. Soft state of a leader.
//!
//! The tables forget a damaged copy soon after its repair, often before an operator has seen it. This list keeps the
//! copy visible. A new leader starts with the copies that are still suspect in the tables.

use std::collections::BTreeSet;

use common::ids::{AttemptId, Generation, ReplicaId, VersionId};
use common::time::Instant;

/// Limit on listed copies. Repaired ones are evicted first.
pub(crate) const FINDINGS_MAX: u32 = 100;

#[derive(Clone, Debug, Default)]
pub(crate) struct DamageLog {
    /// Oldest first.
    pub(crate) findings: Vec<Finding>,
    /// Whether a finding was left out or evicted.
    pub(crate) is_incomplete: bool,
}

/// A copy that was found damaged or missing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Finding {
    pub(crate) replica: ReplicaId,
    /// The disk's number in the log.
    pub(crate) disk: i64,
    pub(crate) version: VersionId,
    pub(crate) index: u32,
    pub(crate) since: Instant,
    pub(crate) is_repaired: bool,
}

/// The current state of a chunk in the tables.
pub(crate) struct ChunkDamage {
    pub(crate) version: VersionId,
    pub(crate) index: u32,
    /// The disk and the generation of each suspect copy.
    pub(crate) suspects: Vec<(i64, Generation)>,
    /// Whether the chunk has enough good copies.
    pub(crate) is_repaired: bool,
}

impl DamageLog {
    /// The chunks whose findings may still change.
    pub(crate) fn unrepaired(&self) -> BTreeSet<AttemptId> {
        let waiting = self.findings.iter().filter(|finding| !finding.is_repaired);
        waiting.map(|finding| finding.replica.attempt()).collect()
    }

    /// Records the state of a chunk. `chunk` is `None` if the chunk was deleted.
    pub(crate) fn update(&mut self, attempt: AttemptId, chunk: Option<ChunkDamage>, now: Instant) {
        let Some(ChunkDamage { version, index, suspects, is_repaired }) = chunk else {
            self.findings.retain(|finding| finding.replica.attempt() != attempt);
            return;
        };
        for finding in self.findings.iter_mut().filter(|finding| finding.replica.attempt() == attempt) {
            finding.is_repaired |= is_repaired;
        }
        for (disk, generation) in suspects {
            let replica = ReplicaId::new(attempt, generation);
            if !self.findings.iter().any(|known| (known.replica, known.disk) == (replica, disk)) {
                self.add(Finding { replica, disk, version, index, since: now, is_repaired });
            }
        }
    }

    fn add(&mut self, finding: Finding) {
        if self.findings.len() >= FINDINGS_MAX as usize {
            self.is_incomplete = true;
            let Some(oldest) = self.findings.iter().position(|known| known.is_repaired) else {
                return;
            };
            self.findings.remove(oldest);
        }
        self.findings.push(finding);
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    fn update(log: &mut DamageLog, sequence: u64, disks: &[i64], is_repaired: bool) {
        let suspects = disks.iter().map(|disk| (*disk, Generation::FIRST)).collect();
        let chunk = ChunkDamage { version: VersionId::new(sequence), index: 0, suspects, is_repaired };
        log.update(AttemptId::new(Epoch::new(1), sequence), Some(chunk), Instant::default());
    }

    #[test]
    fn finding_is_kept_after_repair_and_removed_with_its_chunk() {
        let mut log = DamageLog::default();
        update(&mut log, 1, &[1], false);
        update(&mut log, 1, &[1, 2], false);
        assert_eq!((log.findings.len(), log.unrepaired().len()), (2, 1));
        update(&mut log, 1, &[], true);
        assert_eq!((log.findings.len(), log.unrepaired().len()), (2, 0));
        log.update(AttemptId::new(Epoch::new(1), 1), None, Instant::default());
        assert!(log.findings.is_empty() && !log.is_incomplete);
    }

    #[test]
    fn a_full_list_evicts_only_repaired_copies() {
        let mut log = DamageLog::default();
        for sequence in 1..=u64::from(FINDINGS_MAX) + 2 {
            update(&mut log, sequence, &[1], sequence == 7);
        }
        assert_eq!((log.findings.len(), log.unrepaired().len()), (100, 100));
        assert!(log.is_incomplete);
    }
}
