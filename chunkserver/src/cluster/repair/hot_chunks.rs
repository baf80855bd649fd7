//! The chunks that nodes report as hot, and their planned extra copies. Soft state of a leader.
//!
//! The log does not record which chunks are hot. An extra copy is a surplus copy that the repair scan (survey) does not
//! drop while the chunk is listed here. A new leader therefore drops the extra copy, unless the nodes first report the
//! chunk as hot again.
//!
//! Rejected alternative: a higher replication factor would remain after the reads subside, and the chunk would count as
//! under-replicated.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, NodeId};
use common::time::Instant;
use proto::erasure::Fragment;

use super::moves::CopyTarget;

/// Limit on hot chunks (P10).
const HOT_MAX: usize = 16_384;
/// Limit on the total length of the chunks that get extra copies. It bounds the space that readers can make a cluster
/// use (P10).
const COPIED_BYTES_MAX: u64 = 16 << 30;

#[derive(Debug, Default)]
pub(super) struct HotChunks {
    /// When each chunk was last reported as hot.
    reported: BTreeMap<AttemptId, Instant>,
    /// The length of each reported chunk that counts towards [`COPIED_BYTES_MAX`], and the sum of these lengths.
    admitted: BTreeMap<AttemptId, u64>,
    admitted_bytes: u64,
    /// The target node and disk for each chunk's next extra copy.
    pub(super) waiting: BTreeMap<AttemptId, CopyTarget>,
    has_cooled: bool,
}

impl HotChunks {
    /// Records that a node reports these chunks as hot.
    pub(super) fn record(&mut self, attempts: Vec<AttemptId>, now: Instant) {
        // The fragments of a chunk already spread its readers.
        for attempt in attempts.into_iter().filter(|attempt| Fragment::from_id(*attempt).is_none()) {
            if self.reported.len() < HOT_MAX || self.contains(attempt) {
                self.reported.insert(attempt, now);
            }
        }
    }

    /// Returns whether a reported chunk may get extra copies. If so, it counts towards the limit until it is cold.
    pub(super) fn admit(&mut self, attempt: AttemptId, length: u64) -> bool {
        if self.admitted_bytes + length <= COPIED_BYTES_MAX && self.admitted.insert(attempt, length).is_none() {
            self.admitted_bytes += length;
        }
        self.admitted.contains_key(&attempt)
    }

    /// Whether the chunk keeps its extra copies.
    pub(super) fn contains(&self, attempt: AttemptId) -> bool {
        self.reported.contains_key(&attempt)
    }

    pub(super) fn count(&self) -> usize {
        self.reported.len()
    }

    /// Returns the chunks that were reported within `span`.
    pub(super) fn reported_within(&self, span: Duration, now: Instant) -> Vec<AttemptId> {
        self.reported.iter().filter(|(_, at)| now.since(**at) < span).map(|(attempt, _)| *attempt).collect()
    }

    /// Forgets the chunks that were not reported within `span`.
    pub(super) fn forget_cold(&mut self, span: Duration, now: Instant) {
        let before = self.reported.len();
        self.reported.retain(|_, at| now.since(*at) < span);
        self.has_cooled |= self.reported.len() < before;
        self.admitted.retain(|attempt, _| self.reported.contains_key(attempt));
        self.admitted_bytes = self.admitted.values().sum();
    }

    /// Whether chunks were forgotten since the last call.
    pub(super) fn take_cooled(&mut self) -> bool {
        std::mem::take(&mut self.has_cooled)
    }

    /// Returns the chunks that `node` may copy now, and the disk for each.
    pub(super) fn waiting_for(&self, node: NodeId) -> impl Iterator<Item = (AttemptId, i64)> {
        let own = self.waiting.iter().filter(move |(_, target)| target.node == node);
        own.map(|(attempt, target)| (*attempt, target.disk))
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    #[test]
    fn extra_copies_are_limited_by_bytes_until_chunks_are_cold() {
        let (mut hot, mut now, span) = (HotChunks::default(), Instant::default(), Duration::from_secs(60));
        for (epoch, length, expected) in [(1, 64 << 20, 256), (2, 4 << 20, 4096), (3, 1000, HOT_MAX)] {
            let attempts = (0..20_000).map(|number| AttemptId::new(Epoch::new(epoch), number));
            hot.record(attempts.collect(), now);
            for _ in 0..2 {
                let reported = hot.reported_within(span, now);
                assert_eq!(reported.into_iter().filter(|attempt| hot.admit(*attempt, length)).count(), expected);
            }
            now = now + span;
            hot.forget_cold(span, now);
        }
    }
}
