//! The cache of chunk plans (target nodes and write grants). Tracks which chunks have a plan, which need one, and which
//! to prefetch. Performs no I/O.
//!
//! Invariant: a plan is handed out once, and only if its grants stay valid long enough to begin the chunk. Plans that
//! use a failed node are discarded. This costs nothing, because planning commits nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{AttemptId, NodeId};
use common::time::Instant;
use proto::bulk::dial::Target;
use proto::files::v1 as files;

use crate::error::Error;

/// A chunk is started only if its grants remain valid for at least this long.
const GRANT_LIFE_MIN: Duration = Duration::from_secs(1);
/// How long plans for further chunks avoid a failed node.
const AVOID_FOR: Duration = Duration::from_secs(15);
/// The maximum number of nodes that one request avoids.
const AVOID_NODES_MAX: usize = 16;
/// The servers' limit on the number of chunks in one request.
const REQUEST_CHUNKS_MAX: usize = 64;
/// If a chunk takes this long, the round trip for its plan hardly matters.
const SLOW_STORE_FROM: Duration = Duration::from_secs(1);

/// The target nodes of one chunk attempt, with their grants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    pub(super) index: u32,
    pub(super) attempt: AttemptId,
    pub(super) primary: Target,
    pub(super) delegate: Option<Target>,
    pub(super) grant: Bytes,
    pub(super) delegate_grant: Bytes,
    pub(super) expires: Instant,
}

impl Plan {
    pub(super) fn from_wire(wire: files::ChunkPlan, now: Instant) -> Result<Self, Error> {
        let attempt = AttemptId::try_from(wire.attempt.as_ref())
            .map_err(|_| Error::protocol("a chunk plan without an attempt"))?;
        let target = |node: files::NodeAddress| Target { node: NodeId::new(node.node_id), address: node.data };
        let primary = wire.primary.ok_or_else(|| Error::protocol("a chunk plan without a primary"))?;
        Ok(Self {
            index: wire.index,
            attempt,
            primary: target(primary),
            delegate: wire.delegate.map(target),
            grant: wire.grant,
            delegate_grant: wire.delegate_grant,
            expires: now + Duration::from_millis(wire.expires_in_millis),
        })
    }

    /// The nodes that are to store the chunk.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.targets().map(|target| target.node)
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &Target> {
        std::iter::once(&self.primary).chain(&self.delegate)
    }

    fn uses_node(&self, node: NodeId) -> bool {
        self.nodes().any(|one| one == node)
    }
}

/// The plans of one upload, and the state that decides what to plan next.
pub(super) struct PlanCache {
    chunk_bytes: u64,
    /// The length of the source; `None` for a stream.
    size: Option<u64>,
    ahead_max: usize,
    /// The number of plans to prefetch at present; at most `ahead_max`.
    ahead: usize,
    stored: BTreeMap<u32, Plan>,
    /// The first chunk that was never requested.
    next: u32,
    failed: BTreeMap<NodeId, Instant>,
    /// Chunks that need no plan because they are already stored.
    skipped: BTreeSet<u32>,
    /// If set, only these chunks are prefetched, and only after a request for their predecessor.
    prefetchable: Option<Range<u32>>,
}

impl PlanCache {
    pub(super) fn new(chunk_bytes: u64, size: Option<u64>, ahead_max: usize, skipped: BTreeSet<u32>) -> Self {
        let ahead_max = ahead_max.clamp(1, REQUEST_CHUNKS_MAX / 2);
        Self {
            chunk_bytes,
            size,
            ahead_max,
            ahead: ahead_max,
            stored: BTreeMap::new(),
            next: 0,
            failed: BTreeMap::new(),
            skipped,
            prefetchable: None,
        }
    }

    /// A cache for chunks that come in any order and with any length. Prefetches only plans in `prefetchable`.
    pub(super) fn for_any_order(chunk_bytes: u64, ahead_max: usize, prefetchable: Range<u32>) -> Self {
        Self { prefetchable: Some(prefetchable), ..Self::new(chunk_bytes, None, ahead_max, BTreeSet::new()) }
    }

    /// Removes the plan for `index`. Returns it if it is still valid and uses no node in `avoid`.
    pub(super) fn take(&mut self, index: u32, avoid: &[NodeId], now: Instant) -> Option<Plan> {
        let plan = self.stored.remove(&index)?;
        let fit = now + GRANT_LIFE_MIN < plan.expires && !avoid.iter().any(|node| plan.uses_node(*node));
        fit.then_some(plan)
    }

    /// Adds the plans of a reply.
    pub(super) fn put(&mut self, plans: impl Iterator<Item = Plan>) {
        self.stored.extend(plans.map(|plan| (plan.index, plan)));
    }

    /// Discards the plans that use `node`, and avoids the node for a while.
    pub(super) fn record_node_failure(&mut self, node: NodeId, now: Instant) {
        self.stored.retain(|_, plan| !plan.uses_node(node));
        self.failed.insert(node, now + AVOID_FOR);
    }

    /// Prefetches only while chunks are stored quickly. The leader places a chunk by the present load of the nodes,
    /// which an early plan would miss. `store_time` is that of the client's last chunk. Before the first, only the
    /// `window` of chunks that start at once is prefetched.
    pub(super) fn adapt_prefetch(&mut self, store_time: Option<Duration>, window: usize) {
        self.ahead = match store_time {
            Some(time) if time < SLOW_STORE_FROM => self.ahead_max,
            None if self.size.is_some() => window.saturating_sub(self.next as usize).min(self.ahead_max),
            // The first plan tells how long grants last, which sets the interval of keep-alive requests.
            Some(_) | None => usize::from(self.next == 0),
        };
    }

    /// Whether to prefetch more plans.
    pub(super) fn needs_prefetch(&self) -> bool {
        self.stored.len() < self.ahead.div_ceil(2) && self.upcoming_chunks().next().is_some()
    }

    /// Builds the next request. It contains the chunks in `wanted`, each with the nodes that it must avoid. With
    /// `ahead`, it also prefetches plans for some of the following chunks.
    pub(super) fn request<'a>(
        &mut self,
        wanted: impl Iterator<Item = (u32, &'a [NodeId])>,
        ahead: bool,
        now: Instant,
    ) -> Vec<files::ChunkRequest> {
        self.failed.retain(|_, until| *until > now);
        let mut chunks: BTreeMap<u32, Vec<NodeId>> = BTreeMap::new();
        for (index, avoid) in wanted.take(REQUEST_CHUNKS_MAX / 2) {
            chunks.insert(index, avoid.to_vec());
            if index >= self.next {
                self.next = index.saturating_add(1);
            }
        }
        let room = self.ahead.saturating_sub(self.stored.len());
        let following: Vec<u32> = self.upcoming_chunks().take(if ahead { room } else { 0 }).collect();
        for index in following {
            chunks.insert(index, Vec::new());
            self.next = index + 1;
        }
        chunks.into_iter().map(|(index, avoid)| self.chunk_request(index, avoid)).collect()
    }

    fn chunk_request(&self, index: u32, mut avoid: Vec<NodeId>) -> files::ChunkRequest {
        avoid.extend(self.failed.keys());
        avoid.sort();
        avoid.dedup();
        let start = u64::from(index) * self.chunk_bytes;
        files::ChunkRequest {
            index,
            length_hint: self
                .size
                .map(|size| size.saturating_sub(start).min(self.chunk_bytes))
                .filter(|length| *length != 0),
            avoid_primaries: Vec::new(),
            avoid_nodes: avoid.iter().take(AVOID_NODES_MAX).map(|node| node.get()).collect(),
        }
    }

    fn upcoming_chunks(&self) -> impl Iterator<Item = u32> + '_ {
        let count = self.size.map_or(u64::from(u32::MAX), |size| size.div_ceil(self.chunk_bytes));
        let count = match &self.prefetchable {
            Some(range) if self.next >= range.start.max(1) => range.end,
            Some(_) => 0,
            None => u32::try_from(count).unwrap_or(u32::MAX),
        };
        (self.next..count).filter(|index| !self.skipped.contains(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 1 << 20;

    fn plan(index: u32, primary: u64, delegate: u64, life: u64) -> Plan {
        Plan {
            index,
            attempt: AttemptId::default(),
            primary: Target { node: NodeId::new(primary), address: String::new() },
            delegate: Some(Target { node: NodeId::new(delegate), address: String::new() }),
            grant: Bytes::new(),
            delegate_grant: Bytes::new(),
            expires: Instant::new(Duration::from_secs(life)),
        }
    }

    fn indices(requests: &[files::ChunkRequest]) -> Vec<u32> {
        requests.iter().map(|request| request.index).collect()
    }

    #[test]
    fn prefetch_stops_at_the_last_chunk() {
        let now = Instant::default();
        let mut cache = PlanCache::new(CHUNK, Some(5 * CHUNK + 7), 4, BTreeSet::from([2]));
        let asked = cache.request([(0, &[][..])].into_iter(), true, now);
        assert_eq!(indices(&asked), [0, 1, 3, 4, 5]);
        assert_eq!(asked.last().unwrap().length_hint, Some(7));
        assert!(!cache.needs_prefetch());
        cache.put([0, 1, 3].map(|index| plan(index, 1, 2, 60)).into_iter());
        assert!(cache.take(0, &[], now).is_some());
        assert!(cache.take(0, &[], now).is_none());
    }

    #[test]
    fn failed_nodes_are_avoided_for_a_while() {
        let now = Instant::default();
        let mut cache = PlanCache::new(CHUNK, None, 2, BTreeSet::new());
        cache.put([plan(0, 1, 2, 60), plan(1, 2, 3, 60), plan(2, 3, 4, 60)].into_iter());
        cache.record_node_failure(NodeId::new(2), now);
        assert!(cache.take(0, &[], now).is_none() && cache.take(1, &[], now).is_none());
        assert!(cache.take(2, &[NodeId::new(4)], now).is_none());
        let asked = cache.request([(0, &[NodeId::new(9)][..])].into_iter(), true, now);
        assert_eq!(asked[0].avoid_nodes, [2, 9]);
        assert_eq!(asked[0].length_hint, None);
        let later = now + AVOID_FOR + Duration::from_millis(1);
        let asked = cache.request([(0, &[][..])].into_iter(), false, later);
        assert!(asked[0].avoid_nodes.is_empty());
    }

    #[test]
    fn plans_about_to_expire_are_not_used() {
        let mut cache = PlanCache::new(CHUNK, None, 2, BTreeSet::new());
        cache.put([plan(0, 1, 2, 1)].into_iter());
        assert!(cache.take(0, &[], Instant::default()).is_none());
    }
}
