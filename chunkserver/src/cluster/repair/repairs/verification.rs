//! Tracks the replicas that nodes must verify, [before a drop](crate::cluster::core::verifications) or
//! [after a reader's report](crate::cluster::core::reported_copies).

use common::ids::{AttemptId, NodeId, ReplicaId, UserId};
use common::time::Instant;

use super::Repairs;
use crate::cluster::core::verifications::{PlannedDrop, Purpose, RemainingCopy};

impl Repairs {
    /// Returns the items that may be dropped now, and orders the verifications that the others need.
    pub(crate) fn confirm_drops<T>(&self, purpose: Purpose, drops: Vec<PlannedDrop<T>>, now: Instant) -> Vec<T> {
        self.verifications.lock().for_drops.confirm(purpose, drops, now)
    }

    /// Returns the first replicas on `disk` whose verification a drop waits for.
    pub(crate) fn due_verifications(&self, disk: i64, limit: usize, now: Instant) -> Vec<ReplicaId> {
        self.verifications.lock().for_drops.orders(disk, limit, now)
    }

    /// Records the results of the node with `disks`, which does not say on which disk it read each replica.
    pub(crate) fn record_verifications(&self, disks: &[i64], intact: &[ReplicaId], failed: &[ReplicaId], now: Instant) {
        let pending = &mut self.verifications.lock().for_drops;
        for &disk in disks {
            intact.iter().for_each(|&replica| pending.record(RemainingCopy { disk, replica }, true, now));
            failed.iter().for_each(|&replica| pending.record(RemainingCopy { disk, replica }, false, now));
        }
    }

    /// Records that the user `by` could not read a copy. Returns whether this report triggers a verification.
    pub(crate) fn add_reader_report(&self, by: UserId, node: NodeId, attempt: AttemptId, now: Instant) -> bool {
        self.verifications.lock().for_readers.add(by, node, attempt, now)
    }

    /// Returns the reported chunks whose copies `node` has yet to verify.
    pub(crate) fn due_reader_reports(&self, node: NodeId) -> Vec<AttemptId> {
        self.verifications.lock().for_readers.due(node)
    }

    pub(crate) fn mark_reader_report_verified(&self, node: NodeId, attempt: AttemptId) {
        self.verifications.lock().for_readers.mark_verified(node, attempt);
    }

    /// Forgets a report that was confirmed, or whose copy is no longer stored.
    pub(crate) fn forget_reader_report(&self, node: NodeId, attempt: AttemptId) {
        self.verifications.lock().for_readers.forget(node, attempt);
    }
}
