//! The leader's record of the reads that wait for a fold. Such a read gets "busy", and its client repeats it.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::model::patches::chain::Position;

/// A read has been given up if it is not repeated for this long. Clients repeat it at least once per second.
const LIFETIME: Duration = Duration::from_secs(3);
/// Further reads are not recorded until their next attempt.
const READS_MAX: usize = 4096;

/// A digest that is the same for all attempts of one read.
pub(crate) type ReadId = [u8; 32];

struct Wait {
    position: Position,
    expires: Instant,
}

#[derive(Default)]
pub(crate) struct FoldWaits {
    /// Wakes the clusters' polls when a fold may be able to begin.
    pub(crate) changed: Notify,
    /// Guards the waiting reads.
    reads: Mutex<BTreeMap<ReadId, Wait>>,
}

impl FoldWaits {
    pub(crate) fn record(&self, read: ReadId, position: Position, now: Instant) {
        let mut reads = self.reads.lock();
        reads.retain(|id, wait| *id != read && wait.expires > now);
        if reads.len() < READS_MAX {
            reads.insert(read, Wait { position, expires: now + LIFETIME });
        }
        self.changed.notify_waiters();
    }

    pub(crate) fn find(&self, read: ReadId, now: Instant) -> Option<Position> {
        self.reads.lock().get(&read).filter(|wait| wait.expires > now).map(|wait| wait.position)
    }

    pub(crate) fn remove(&self, read: ReadId) {
        self.reads.lock().remove(&read);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reads.lock().is_empty()
    }

    /// The awaited positions, oldest first.
    pub(crate) fn positions(&self, now: Instant) -> Vec<Position> {
        let mut reads = self.reads.lock();
        reads.retain(|_, wait| wait.expires > now);
        let mut positions: Vec<Position> = reads.values().map(|wait| wait.position).collect();
        positions.sort_unstable();
        positions
    }
}
