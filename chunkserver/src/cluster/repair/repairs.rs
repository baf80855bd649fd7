//! What a leader knows of the repair in its cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, NodeId, VersionId};
use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::hot_chunks::HotChunks;
use super::moves::Moves;
use super::queue::{Lack, RepairQueue};

/// Soft state of a leader.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// Guards the chunks that wait and the leases.
    pub(crate) queue: Mutex<RepairQueue>,
    /// Guards the copies that move to emptier disks.
    pub(crate) moves: Mutex<Moves>,
    /// Guards the chunks that have or get further copies.
    pub(crate) hot: Mutex<HotChunks>,
    /// Held while a node picks its work, so that no two nodes pick the same.
    pub(crate) picking: tokio::sync::Mutex<()>,
    /// Guards how far each node has looked through the queue without a chunk for it.
    searches: Mutex<BTreeMap<NodeId, Search>>,
    /// Notified when chunks may lack copies, or have too many, for another reason than the loss of a disk.
    pub(crate) changed: Notify,
    /// Guards what the last look has found.
    pub(crate) findings: Mutex<Findings>,
}

/// What the survey knows beyond the queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    /// Chunks that may lack copies and have not been looked at yet.
    pub(crate) unseen: u64,
    /// Why nothing is copied or dropped, or `None`.
    pub(crate) held_because: Option<String>,
    /// Chunks without any copy that can be read at present, as the last whole look has found them.
    pub(crate) unreadable: Vec<AttemptId>,
    /// The first versions that hold one of them.
    pub(crate) damaged: Vec<VersionId>,
    /// Rows of the tables that contradict each other.
    pub(crate) contradictions: u64,
}

/// A node's search for chunks that it may copy.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    /// The last chunk that was looked at.
    after: Option<(u32, AttemptId)>,
    /// The whole queue had nothing for the node, which is not asked again before this.
    idle_until: Option<Instant>,
}

/// How long a node is left alone for which the queue had nothing.
const IDLE: Duration = Duration::from_secs(5);

impl Repairs {
    /// Adds chunks that lack copies. If the queue is full, the survey finds them later.
    pub(crate) fn add(&self, lacks: Vec<(AttemptId, Lack)>, now: Instant) {
        let mut queue = self.queue.lock();
        for (attempt, lack) in lacks {
            if !queue.has_room() {
                self.changed.notify_one();
                return;
            }
            queue.add(attempt, lack, now);
        }
    }

    /// Whether chunks wait that `node` may be able to copy.
    pub(crate) fn has_work_for(&self, node: NodeId, now: Instant) -> bool {
        let is_idle =
            self.searches.lock().get(&node).and_then(|search| search.idle_until).is_some_and(|until| now < until);
        let has_lacks = self.queue.lock().has_work(now);
        has_lacks && !is_idle || !has_lacks && !self.optional_copies_for(node).is_empty()
    }

    /// Returns the chunks that `node` may copy although they lack nothing, and the disk for each: moves, and hot ones.
    pub(crate) fn optional_copies_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        let mut waiting = self.moves.lock().waiting_for(node);
        waiting.extend(self.hot.lock().waiting_for(node));
        waiting
    }

    /// Where the search for chunks that `node` may copy continues.
    pub(crate) fn search_from(&self, node: NodeId) -> Option<(u32, AttemptId)> {
        self.searches.lock().get(&node).and_then(|search| search.after)
    }

    /// Records how a search has ended: `after` is the last chunk that was looked at, or `None` at the end of the queue.
    pub(crate) fn searched(&self, node: NodeId, after: Option<(u32, AttemptId)>, has_found: bool, now: Instant) {
        let search = match (has_found, after) {
            (true, _) => Search::default(),
            (false, Some(_)) => Search { after, idle_until: None },
            (false, None) => Search { after: None, idle_until: Some(now + IDLE) },
        };
        self.searches.lock().insert(node, search);
    }
}
