//! The audit records of logins, reads and denials that this supernode has not committed yet.
//!
//! `background.rs` commits them one batch at a time, so that a flood of denials takes only a small share of
//! the Raft log. A record stays queued until its commit is confirmed, even if the leader changes.
//!
//! Reads and denied requests write no Raft entry of their own, and may be handled by followers. One commit per denial
//! would let any client flood the Raft log.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::audit::v1::Record;
use tokio::sync::{Notify, watch};

use crate::core::permission::ANONYMOUS_NAME;

/// The capacity of the queue. Denials may fill only half of it, and anonymous reads a quarter, so that they cannot
/// displace other records.
const RECORDS_MAX: usize = 8192;
pub(crate) const BATCH_RECORDS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct AuditQueue {
    records: Mutex<VecDeque<Record>>,
    /// How many records have left the queue. It changes only while `records` is locked.
    removed: watch::Sender<u64>,
    /// Wakes the loop that commits the records.
    pub(crate) pushed: Arc<Notify>,
}

impl AuditQueue {
    /// Returns the record's number for [`AuditQueue::wait_for`], or `None` if the queue is full.
    pub(crate) fn push(&self, record: Record) -> Option<u64> {
        let mut records = self.records.lock();
        let capacity = match record.denied {
            true => RECORDS_MAX / 2,
            false if record.user == ANONYMOUS_NAME => RECORDS_MAX / 4,
            false => RECORDS_MAX,
        };
        if records.len() >= capacity {
            return None;
        }
        records.push_back(record);
        self.pushed.notify_one();
        Some(*self.removed.borrow() + records.len() as u64)
    }

    /// Copies the oldest records.
    pub(crate) fn next_batch(&self) -> Vec<Record> {
        self.records.lock().iter().take(BATCH_RECORDS_MAX).cloned().collect()
    }

    /// Removes the `count` oldest records, which [`AuditQueue::next_batch`] has returned.
    pub(crate) fn remove_batch(&self, count: usize) {
        let mut records = self.records.lock();
        records.drain(..count);
        self.removed.send_modify(|removed| *removed += count as u64);
    }

    /// Waits until the record with this number has left the queue.
    pub(crate) async fn wait_for(&self, number: u64) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.removed.subscribe().wait_for(|removed| *removed >= number).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn denials_leave_room_for_other_records() {
        let queue = AuditQueue::default();
        let accepted =
            |denied| (0..2 * RECORDS_MAX).filter_map(|_| queue.push(Record { denied, ..Record::default() })).count();
        assert_eq!((accepted(true), accepted(false)), (RECORDS_MAX / 2, RECORDS_MAX / 2));
    }

    #[test]
    fn a_record_waits_for_its_own_batch() {
        let queue = AuditQueue::default();
        let first = queue.push(Record::default()).unwrap();
        let batch = queue.next_batch();
        let second = queue.push(Record::default()).unwrap();
        queue.remove_batch(batch.len());
        assert_eq!([first, second].map(|number| queue.wait_for(number).now_or_never()), [Some(()), None]);
    }
}
