//! Bounds the chunks in flight, and with them their memory (P10).
use std::sync::atomic::{AtomicUsize, Ordering};

use proto::error::RpcError;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::peers::transfer_error;

/// Limits on the large chunks in flight (streams): for each node that moves them, and for a whole cluster.
pub(crate) const STREAMS_PER_NODE: usize = 4;
pub(crate) const STREAMS_MAX: usize = 256;
/// The streams share the bandwidth limit. Each must move a frame before the node at the other end times out.
const STREAM_BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// The buffer memory of one stream: a frame that is being read, and one that is being written.
const STREAM_BYTES: u64 = 2 << 20;
/// The permits of a budget. Their number is fixed, so a chunk takes fewer of them if the budget has more streams.
const PERMITS: u64 = 1 << 28;

/// The budget of one kind of upload. A small chunk takes a part of a stream. Chunks are admitted in the order of their
/// arrival.
pub(crate) struct Budget {
    streams: AtomicUsize,
    permits: Semaphore,
    /// Separate, so that urgent uploads never queue behind a backlog.
    urgent_permits: Semaphore,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(STREAMS_PER_NODE)
    }
}

impl Budget {
    pub(crate) fn new(streams: usize) -> Self {
        let permits = || Semaphore::new(PERMITS as usize);
        Self { streams: AtomicUsize::new(streams), permits: permits(), urgent_permits: permits() }
    }

    /// Adapts the budget to the number of nodes that move its chunks, and to their common bandwidth limit.
    pub(crate) fn resize(&self, nodes: usize, bytes_per_second_max: Option<u64>) {
        let affordable = bytes_per_second_max.unwrap_or(u64::MAX) / STREAM_BYTES_PER_SECOND_MIN;
        let streams = affordable.min((nodes * STREAMS_PER_NODE) as u64) as usize;
        self.streams.store(streams.clamp(STREAMS_PER_NODE, STREAMS_MAX), Ordering::Relaxed);
    }

    /// Waits for the room to store a chunk of `length` bytes.
    pub(crate) async fn admit(&self, length: u64, urgent: bool) -> Result<SemaphorePermit<'_>, RpcError> {
        let permits = if urgent { &self.urgent_permits } else { &self.permits };
        let budget_bytes = self.streams.load(Ordering::Relaxed) as u64 * STREAM_BYTES;
        let share = PERMITS * length.min(STREAM_BYTES) / budget_bytes;
        permits.acquire_many(share as u32).await.map_err(transfer_error)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn fill(budget: &Budget, length: u64, urgent: bool) -> Vec<SemaphorePermit<'_>> {
        std::iter::from_fn(|| budget.admit(length, urgent).now_or_never()?.ok()).collect()
    }

    #[test]
    fn chunks_in_flight_follow_the_nodes_and_the_bandwidth_limit() {
        let count = |nodes, limit, length| {
            let budget = Budget::default();
            budget.resize(nodes, limit);
            fill(&budget, length, false).len()
        };
        assert_eq!([0, 1, 3, 8, 1000].map(|nodes| count(nodes, None, 64 * MIB)), [4, 4, 12, 32, 256]);
        assert_eq!([1, 4, 100].map(|mib| count(8, Some(mib * MIB), 64 * MIB)), [4, 16, 32]);
        assert_eq!(count(8, None, MIB / 4), 256);
    }

    #[test]
    fn urgent_chunks_pass_a_full_budget() {
        let budget = Budget::default();
        let backlog = fill(&budget, 64 * MIB, false);
        assert_eq!(fill(&budget, 64 * MIB, true).len(), backlog.len());
    }
}
