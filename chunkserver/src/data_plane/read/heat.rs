//! Finds the chunks that users read far more often than the other chunks of this node. Heartbeats report them, and the
//! leader has them copied to more nodes ([`crate::cluster::repair::hot_copies`]).
//!
//! The rate threshold applies to the sum of a file's repeatedly read chunks, because smaller chunks divide the same
//! load among more chunks.
//!
//! Invariant (P10): the number of chunks counted per window is bounded. A hot chunk is read early in every window, so
//! it is counted before that limit is reached.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use common::ids::{AttemptId, ClusterUploadSeq};
use common::time::Instant;
use common::units::ByteCount;
use parking_lot::Mutex;

/// Limit on hot chunks in one heartbeat. Further chunks are reported by the following heartbeats.
pub(crate) const HOT_CHUNKS_MAX: usize = 64;
/// Limits on the hot chunks of one node.
const NODE_CHUNKS_MAX: usize = 1024;
const NODE_BYTES_MAX: u64 = 4 << 30;
/// Reads are counted for this long, and then evaluated.
const WINDOW: Duration = Duration::from_secs(2);
const COUNTED_MAX: usize = 16_384;
/// A get costs a node about as much as sending this many bytes.
const GET_BYTES: u64 = 256 << 10;
/// Minimum number of full reads per window, so that a single reader of a large file does not make its chunks hot.
const READS_MIN: u64 = 4;
/// A hot chunk costs at least this many times the average of the node's other chunks. The repeatedly read chunks of the
/// same file are not part of that average.
const ABOVE_AVERAGE: u64 = 4;
/// For a chunk that is already hot, the thresholds are divided by this factor, because its extra copies take over some
/// of the readers.
const STAYS_HOT_DIVISOR: u64 = 4;

#[derive(Debug)]
pub(crate) struct ReadHeat {
    /// The read cost, in bytes per second, that a file must reach to be hot; 0 disables detection.
    hot_from: ByteCount,
    /// Guards the read counts and the list of hot chunks together.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    since: Instant,
    reads: BTreeMap<AttemptId, Reads>,
    /// The hot chunks of the last window.
    hot: BTreeSet<AttemptId>,
    /// The same chunks, in the order in which they are reported next.
    report_queue: VecDeque<AttemptId>,
}

#[derive(Clone, Copy, Debug)]
struct Reads {
    /// The file, identified by its upload. A chunk that several versions share counts for the newest of them.
    file: ClusterUploadSeq,
    /// Bytes read, plus [`GET_BYTES`] for each get.
    cost: u64,
    bytes: u64,
    chunk_length: u64,
}

impl ReadHeat {
    pub(crate) fn new(hot_from: ByteCount, now: Instant) -> Self {
        Self { hot_from, state: Mutex::new(State { since: now, ..State::default() }) }
    }

    /// Records that a user has received `bytes` of a chunk of `file`.
    pub(crate) fn record(&self, file: ClusterUploadSeq, attempt: AttemptId, bytes: u64, chunk_length: u64) {
        let mut state = self.state.lock();
        if self.hot_from.get() > 0 && (state.reads.len() < COUNTED_MAX || state.reads.contains_key(&attempt)) {
            let reads = state.reads.entry(attempt).or_insert(Reads { file, cost: 0, bytes: 0, chunk_length });
            reads.file = reads.file.max(file);
            reads.cost += bytes + GET_BYTES;
            reads.bytes += bytes;
        }
    }

    /// Whether the chunk was hot in the last window.
    pub(crate) fn is_hot(&self, attempt: AttemptId) -> bool {
        self.state.lock().hot.contains(&attempt)
    }

    /// Returns the hot chunks for the next heartbeat of a node with `records` chunks. Starts a new window if the
    /// current window has ended.
    pub(crate) fn poll_hot_chunks(&self, records: u64, now: Instant) -> Vec<AttemptId> {
        let state = &mut *self.state.lock();
        let lasted = now.since(state.since);
        if lasted >= WINDOW {
            let hot = state.find_hot(self.hot_from.get() as f64 * lasted.as_secs_f64(), records);
            state.report_queue.extend(hot.iter().filter(|attempt| !state.hot.contains(attempt)));
            state.hot = hot.into_iter().collect();
            state.report_queue.retain(|attempt| state.hot.contains(attempt));
            state.reads.clear();
            state.since = now;
        }
        let reported: Vec<_> = state.report_queue.iter().copied().take(HOT_CHUNKS_MAX).collect();
        state.report_queue.rotate_left(reported.len());
        reported
    }
}

impl State {
    /// Returns the hot chunks of the current window, those of the hottest file first.
    fn find_hot(&self, file_cost_min: f64, records: u64) -> Vec<AttemptId> {
        let divisor = |attempt: &AttemptId| if self.hot.contains(attempt) { STAYS_HOT_DIVISOR } else { 1 };
        let mut files: BTreeMap<ClusterUploadSeq, Vec<(AttemptId, Reads)>> = BTreeMap::new();
        for (attempt, reads) in &self.reads {
            if reads.bytes * divisor(attempt) >= READS_MIN * reads.chunk_length {
                files.entry(reads.file).or_default().push((*attempt, *reads));
            }
        }
        let (all, mut hot) = (self.reads.values().map(|reads| reads.cost).sum::<u64>(), Vec::new());
        for chunks in files.into_values() {
            let file_cost: u64 = chunks.iter().map(|(_, reads)| reads.cost).sum();
            let average = (all - file_cost) / records.saturating_sub(chunks.len() as u64).max(1);
            let is_hot = |(attempt, reads): &(AttemptId, Reads)| {
                (file_cost * divisor(attempt)) as f64 >= file_cost_min
                    && reads.cost * divisor(attempt) >= ABOVE_AVERAGE * average
            };
            hot.extend(chunks.into_iter().filter(is_hot).map(|(attempt, reads)| (file_cost, attempt, reads)));
        }
        hot.sort_by_key(|(file_cost, _, reads)| std::cmp::Reverse((*file_cost, reads.cost)));
        let within_limit = |bytes: &mut u64, (_, attempt, reads): (u64, AttemptId, Reads)| {
            *bytes += reads.chunk_length;
            (*bytes <= NODE_BYTES_MAX).then_some(attempt)
        };
        hot.into_iter().take(NODE_CHUNKS_MAX).scan(0, within_limit).collect()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn new_heat() -> ReadHeat {
        ReadHeat::new(ByteCount::mib(32), Instant::default())
    }

    fn attempt(file: u64, index: u64) -> AttemptId {
        AttemptId::new(Epoch::new(file), index)
    }

    /// Reads a whole file `count` times.
    fn read(heat: &ReadHeat, file: u64, size: u64, chunk_bytes: u64, count: u64) {
        for index in 0..size / chunk_bytes {
            for _ in 0..count {
                heat.record(ClusterUploadSeq::new(file), attempt(file, index), chunk_bytes, chunk_bytes);
            }
        }
    }

    #[test]
    fn chunk_is_hot_only_if_read_often_and_more_than_others() {
        let (heat, mut now) = (new_heat(), Instant::default());
        let attempt = |file| attempt(file, 0);
        // Each tuple is a file of one chunk: its number, its length, and its number of reads.
        let mut window = |reads: &[(u64, u64, u64)], records| {
            reads.iter().for_each(|&(file, length, count)| read(&heat, file, length, length, count));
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

    #[test]
    fn same_reads_make_a_file_hot_with_every_chunk_size() {
        for chunk_bytes in [MIB, 4 * MIB, 32 * MIB] {
            let chunks = 32 * MIB / chunk_bytes;
            let count_hot = |files: &[(u64, u64)], records| {
                let heat = new_heat();
                (1..).zip(files).for_each(|(file, &(size, count))| {
                    read(&heat, file, size, chunk_bytes.min(size), count);
                });
                heat.poll_hot_chunks(records, Instant::default() + WINDOW).len() as u64
            };
            assert_eq!(count_hot(&[(32 * MIB, 4)], chunks), chunks, "the node's only file");
            assert_eq!(count_hot(&[(32 * MIB, 8), (32 * MIB, 1)], 2 * chunks), chunks);
            assert_eq!(count_hot(&[(32 * MIB, 4), (32 * MIB, 4)], 2 * chunks), 0, "evenly read files");
            assert_eq!(count_hot(&[(1024 * MIB, 1)], 10_000), 0, "one reader of a large file");
            assert_eq!(count_hot(&[(8 * MIB, 4); 8], 10_000), 0, "each file is below the rate");
        }
    }

    #[test]
    fn heartbeats_report_all_hot_chunks_in_turn_within_the_limits() {
        for (chunk_bytes, expected) in [(MIB, NODE_CHUNKS_MAX), (64 * MIB, 64)] {
            let (heat, mut now, mut reported) = (new_heat(), Instant::default(), BTreeSet::new());
            for _ in 0..NODE_CHUNKS_MAX / HOT_CHUNKS_MAX {
                read(&heat, 1, 2000 * chunk_bytes, chunk_bytes, 4);
                now = now + WINDOW;
                let hot = heat.poll_hot_chunks(10_000, now);
                assert_eq!(hot.len(), HOT_CHUNKS_MAX);
                reported.extend(hot);
            }
            assert_eq!(reported.len(), expected);
            assert!(reported.iter().all(|attempt| heat.is_hot(*attempt)));
        }
    }
}
