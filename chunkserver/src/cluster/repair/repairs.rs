//! The leader's in-memory repair state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::{AttemptId, NodeId, VersionId};
use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::conversions::Conversions;
use super::damage_log::DamageLog;
use super::hot_chunks::HotChunks;
use super::moves::Moves;
use super::queue::{RepairQueue, ReplicaDeficit};
use crate::cluster::core::drain::Obstacle;
use crate::cluster::core::spread::Domains;
use crate::cluster::core::verifications::Verifications;

/// Soft state of a leader.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// Guards the chunks that wait for repair, and the leases on copies in progress.
    pub(crate) queue: Mutex<RepairQueue>,
    /// Guards the list of damaged copies.
    pub(crate) damage: Mutex<DamageLog>,
    /// Guards the rebalancing moves.
    pub(crate) moves: Mutex<Moves>,
    /// Guards the hot chunks and their planned extra copies.
    pub(crate) hot: Mutex<HotChunks>,
    /// Guards the planned fragments and the state of erasure coding.
    pub(crate) conversions: Mutex<Conversions>,
    /// Guards the verifications that drops wait for.
    pub(crate) verifications: Mutex<Verifications>,
    /// Held while a node picks its work, so that no two nodes pick the same chunk.
    pub(crate) picking: tokio::sync::Mutex<()>,
    /// Guards each node's position in its search of the queue.
    searches: Mutex<BTreeMap<NodeId, Search>>,
    /// Notified when chunks may be under-replicated or over-replicated for a reason other than the loss of a disk.
    pub(crate) changed: Notify,
    /// Guards the latest findings of the repair scan (survey).
    pub(crate) findings: Mutex<Findings>,
}

/// Results of the survey that are not in the queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    /// The number of chunks that may be under-replicated and have not been examined yet.
    pub(crate) unseen: u64,
    /// Whether the scan for chunks with too few stored replicas is complete, and `unreadable` includes its results.
    pub(crate) has_scanned: bool,
    /// The lost disks whose chunks have all been examined, and are included in `unreadable`.
    pub(crate) examined: BTreeSet<i64>,
    /// Why copying and dropping are suspended, or `None`.
    pub(crate) held_because: Option<String>,
    /// Chunks without a readable copy, as of the last complete scan.
    pub(crate) unreadable: Vec<AttemptId>,
    /// Versions that contain an unreadable chunk. The list may be truncated.
    pub(crate) damaged: Vec<VersionId>,
    /// The number of inconsistencies found between rows of the tables.
    pub(crate) contradictions: u64,
    /// The number of misplaced chunks, and the failure domains for which they were counted.
    pub(crate) misplaced: Option<(Domains, u64)>,
    /// Whether some misplaced chunks cannot move, because no better node has room.
    pub(crate) misplaced_lack_room: bool,
    /// Why the copies on each draining disk cannot move.
    pub(crate) drain_obstacles: BTreeMap<i64, BTreeSet<Obstacle>>,
}

/// A node's search for chunks that it may copy.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    /// The last chunk examined.
    after: Option<(u32, AttemptId)>,
    /// Set if the whole queue had nothing for the node. The node is not offered work again before this time.
    idle_until: Option<Instant>,
}

/// How long a node is not offered work after the queue had nothing for it.
const IDLE: Duration = Duration::from_secs(5);

impl Repairs {
    /// Adds under-replicated chunks. If the queue is full, the survey finds them later.
    pub(crate) fn add(&self, deficits: Vec<(AttemptId, ReplicaDeficit)>, now: Instant) {
        let mut queue = self.queue.lock();
        for (attempt, deficit) in deficits {
            if !queue.has_room() {
                self.changed.notify_one();
                return;
            }
            queue.add(attempt, deficit, now);
        }
    }

    /// Whether there are waiting chunks that `node` may be able to copy.
    pub(crate) fn has_work_for(&self, node: NodeId, now: Instant) -> bool {
        let is_idle =
            self.searches.lock().get(&node).and_then(|search| search.idle_until).is_some_and(|until| now < until);
        let has_deficits = self.queue.lock().has_work(now);
        has_deficits && !is_idle || !has_deficits && !self.optional_copies_for(node).is_empty()
    }

    /// Returns the moves, extra copies of hot chunks and new fragments that `node` may make, with the disk for each.
    pub(crate) fn optional_copies_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        let mut waiting = self.moves.lock().waiting_for(node);
        waiting.extend(self.hot.lock().waiting_for(node));
        waiting.extend(self.conversions.lock().waiting_for(node));
        waiting
    }

    /// Where the search for chunks that `node` may copy continues.
    pub(crate) fn search_position(&self, node: NodeId) -> Option<(u32, AttemptId)> {
        self.searches.lock().get(&node).and_then(|search| search.after)
    }

    /// Records the result of a search. `after` is the last chunk examined, or `None` at the end of the queue.
    pub(crate) fn record_search(&self, node: NodeId, after: Option<(u32, AttemptId)>, has_found: bool, now: Instant) {
        let search = match (has_found, after) {
            (true, _) => Search::default(),
            (false, Some(_)) => Search { after, idle_until: None },
            (false, None) => Search { after: None, idle_until: Some(now + IDLE) },
        };
        self.searches.lock().insert(node, search);
    }
}
