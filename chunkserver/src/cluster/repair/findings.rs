//! The results of the leader's scans, apart from the repair queue. Soft state of a leader.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, VersionId};

use crate::cluster::core::drain::Obstacle;
use crate::cluster::core::spread::Domains;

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
    /// The number of live chunks found with a replication factor of 1.
    pub(crate) unreplicated: u64,
    pub(crate) misplaced: Option<MisplacedCount>,
    /// Whether some misplaced chunks cannot move, because no better node has room.
    pub(crate) misplaced_lack_room: bool,
    /// Why the copies on each draining disk cannot move.
    pub(crate) drain_obstacles: BTreeMap<i64, BTreeSet<Obstacle>>,
}

/// The number of misplaced chunks, and the failure domains for which they were counted.
#[derive(Clone, Debug)]
pub(crate) struct MisplacedCount {
    pub(crate) domains: Domains,
    pub(crate) chunks: u64,
}

pub(crate) struct SurveyProgress {
    /// Whether the scan for chunks with too few stored replicas is complete.
    pub(crate) has_scanned: bool,
    /// The lost disks whose chunks have all been examined.
    pub(crate) examined: BTreeSet<i64>,
}
