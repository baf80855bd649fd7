//! Finds the chunks that users read far more often than the other chunks of this node. Heartbeats report them, and the
//! leader has them copied to more nodes ([`crate::cluster::repair::hot_copies`]).
//!
//! Invariant (P10): the number of chunks counted per window is bounded. A hot chunk is read early in every window, so
//! it is counted before that limit is reached.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::AttemptId;
use common::time::Instant;
use common::units::ByteCount;
use parking_lot::Mutex;

/// Limit on hot chunks in one heartbeat.
pub(crate) const HOT_CHUNKS_MAX: usize = 64;
/// Reads are counted for this long, and then evaluated.
const WINDOW: Duration = Duration::from_secs(2);
const COUNTED_MAX: usize = 4096;
/// A get costs a node about as much as sending this many bytes.
const GET_BYTES: u64 = 256 << 10;
/// Minimum number of full reads per window, so that a single reader of a large file does not make its chunks hot.
const READS_MIN: u64 = 4;
/// A hot chunk costs at least this many times the average of the node's other chunks.
const ABOVE_AVERAGE: u64 = 4;
/// For a chunk that is already hot, the thresholds are divided by this factor, because its extra copies take over some
/// of the readers.
const STAYS_HOT_DIVISOR: u64 = 4;

#[derive(Debug)]
pub(crate) struct ReadHeat {
    /// The read cost, in bytes per second, that a chunk must reach to be hot; 0 disables detection.
    hot_from: ByteCount,
    /// Guards the read counts and the list of hot chunks together.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    since: Instant,
    reads: BTreeMap<AttemptId, Reads>,
    /// The hot chunks of the last window.
    hot: Vec<AttemptId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Reads {
    /// Bytes read, plus [`GET_BYTES`] for each get.
    cost: u64,
    bytes: u64,
    chunk_length: u64,
}

impl ReadHeat {
    pub(crate) fn new(hot_from: ByteCount, now: Instant) -> Self {
        Self { hot_from, state: Mutex::new(State { since: now, ..State::default() }) }
    }

    /// Records that a user has received `bytes` of a chunk.
    pub(crate) fn record(&self, attempt: AttemptId, bytes: u64, chunk_length: u64) {
        let mut state = self.state.lock();
        if self.hot_from.get() > 0 && (state.reads.len() < COUNTED_MAX || state.reads.contains_key(&attempt)) {
            let reads = state.reads.entry(attempt).or_default();
            *reads = Reads { cost: reads.cost + bytes + GET_BYTES, bytes: reads.bytes + bytes, chunk_length };
        }
    }

    /// Whether the chunk was hot in the last window.
    pub(crate) fn is_hot(&self, attempt: AttemptId) -> bool {
        self.state.lock().hot.contains(&attempt)
    }

    /// Returns the hot chunks of a node with `records` chunks, the hottest first. Starts a new window if the current
    /// window has ended.
    pub(crate) fn poll_hot_chunks(&self, records: u64, now: Instant) -> Vec<AttemptId> {
        let mut state = self.state.lock();
        let lasted = now.since(state.since);
        if lasted >= WINDOW {
            let reads = std::mem::take(&mut state.reads);
            let all: u64 = reads.values().map(|reads| reads.cost).sum();
            let is_hot = |(attempt, reads): &(AttemptId, Reads)| {
                let divisor = if state.hot.contains(attempt) { STAYS_HOT_DIVISOR } else { 1 };
                let average = (all - reads.cost) / records.saturating_sub(1).max(1);
                (reads.cost * divisor) as f64 >= self.hot_from.get() as f64 * lasted.as_secs_f64()
                    && reads.bytes * divisor >= READS_MIN * reads.chunk_length
                    && reads.cost * divisor >= ABOVE_AVERAGE * average
            };
            let mut hot: Vec<_> = reads.into_iter().filter(is_hot).collect();
            hot.sort_by_key(|(_, reads)| std::cmp::Reverse(reads.cost));
            state.hot = hot.into_iter().take(HOT_CHUNKS_MAX).map(|(attempt, _)| attempt).collect();
            state.since = now;
        }
        state.hot.clone()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn chunk_is_hot_only_if_read_often_and_more_than_others() {
        let (heat, mut now) = (ReadHeat::new(ByteCount::mib(32), Instant::default()), Instant::default());
        let attempt = |number| AttemptId::new(Epoch::new(1), number);
        // Each tuple is a chunk number, the chunk's length, and its number of reads.
        let mut window = |reads: &[(u64, u64, u64)], records| {
            for (number, length, count) in reads {
                (0..*count).for_each(|_| heat.record(attempt(*number), *length, *length));
            }
            now = now + WINDOW;
            heat.poll_hot_chunks(records, now)
        };
        assert_eq!(
            window(&[(1, 64 * MIB, 2), (2, 1000, 20)], 100),
            [],
            "2 reads of a large chunk or 20 of a small chunk do not make it hot"
        );
        assert_eq!(window(&[(1, MIB, 100), (2, MIB, 100)], 2), [], "evenly read chunks are not hot");
        assert_eq!(window(&[(1, 64 * MIB, 4), (2, 1000, 300)], 100), [attempt(1), attempt(2)]);
        assert_eq!(window(&[(2, 1000, 100), (3, 1000, 100)], 100), [attempt(2)], "chunk 2 stays hot with fewer reads");
        assert_eq!(window(&[], 100), []);
    }
}
