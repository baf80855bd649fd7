//! A queue of reports about unreadable chunk copies in one cluster. `report_copies` sends the reports to that cluster.

use bytes::Bytes;
use parking_lot::Mutex;

/// The maximum number of read grants, each identifying one copy, in one request. The servers enforce this limit.
const GRANTS_MAX: usize = 64;
/// The maximum number of queued grants.
const WAITING_MAX: usize = 1024;

/// The reports that have not yet been sent to one cluster.
#[derive(Default)]
pub(super) struct CopyReports(Mutex<PendingReports>);

#[derive(Default)]
struct PendingReports {
    read_grants: Vec<Bytes>,
    /// Whether a task is sending the queued grants.
    is_sending: bool,
}

impl CopyReports {
    /// Queues a report. Returns whether the caller must start the sending task.
    pub(super) fn add(&self, read_grant: &Bytes) -> bool {
        let mut waiting = self.0.lock();
        if waiting.read_grants.len() < WAITING_MAX {
            waiting.read_grants.push(read_grant.clone());
        }
        !std::mem::replace(&mut waiting.is_sending, true)
    }

    /// Returns the next grants to send, or `None` if the sending task should exit.
    pub(super) fn next_batch(&self) -> Option<Vec<Bytes>> {
        let mut waiting = self.0.lock();
        let count = waiting.read_grants.len().min(GRANTS_MAX);
        waiting.is_sending = count > 0;
        (count > 0).then(|| waiting.read_grants.drain(..count).collect())
    }
}
