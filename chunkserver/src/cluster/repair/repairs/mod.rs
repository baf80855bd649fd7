//! [`Repairs`] owns a leader's soft state of repair. The submodules have its methods, by subject.
//!
//! Invariant: each method is atomic, and returns values, never a guard. One lock covers the queue, the findings and the
//! optional copies, because a lease changes several of them, and the status must see them at one moment.

mod deficits;
mod leases;
mod optional_copies;
mod scans;
mod verification;

use std::collections::BTreeMap;

use common::ids::NodeId;
use common::time::Instant;
use parking_lot::Mutex;
use proto::names::v1::RepairStep;
use tokio::sync::Notify;

use super::conversions::Conversions;
use super::damage_log::DamageLog;
use super::findings::Findings;
use super::hot_chunks::HotChunks;
use super::moves::Moves;
use super::queue::{Backlog, QueuePosition, RepairQueue};
use crate::cluster::core::reported_copies::ReportedCopies;
use crate::cluster::core::verifications::Verifications;

#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// Held while a node picks its work, so that no two nodes pick the same chunk. Taken before any other lock.
    picking: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    /// Has its own lock, so that a flood of readers' reports does not block the queue.
    verifications: Mutex<PendingVerifications>,
    survey_requested: Notify,
}

#[derive(Debug, Default)]
struct State {
    queue: RepairQueue,
    searches: BTreeMap<NodeId, Search>,
    findings: Findings,
    damage: DamageLog,
    moves: Moves,
    hot: HotChunks,
    conversions: Conversions,
}

/// A node's search for chunks that it may copy.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    /// The last chunk examined.
    after: Option<QueuePosition>,
    /// Set if the whole queue had nothing for the node. The node is not offered work again before this time.
    idle_until: Option<Instant>,
}

/// The replicas that nodes must verify, by cause.
#[derive(Debug, Default)]
struct PendingVerifications {
    for_drops: Verifications,
    for_readers: ReportedCopies,
}

/// The state of repair at one moment. A chunk that `findings` counts as examined is therefore in `backlog`.
pub(crate) struct RepairReport {
    pub(crate) findings: Findings,
    pub(crate) backlog: Backlog,
    /// Whether repair is still trying to restore a chunk that has only damaged copies.
    pub(crate) is_recovering: bool,
    pub(crate) plan: Vec<RepairStep>,
    pub(crate) damage: DamageLog,
    pub(crate) moves: Moves,
}

impl Repairs {
    /// Call this when chunks may be under-replicated or over-replicated for a reason other than the loss of a disk.
    pub(crate) fn request_survey(&self) {
        self.survey_requested.notify_one();
    }

    pub(crate) async fn wait_for_survey_request(&self) {
        self.survey_requested.notified().await;
    }

    /// Whether copying and dropping are suspended.
    pub(crate) fn is_held(&self) -> bool {
        self.state.lock().findings.held_because.is_some()
    }

    pub(crate) fn held_because(&self) -> Option<String> {
        self.state.lock().findings.held_because.clone()
    }

    pub(crate) fn report(&self, now: Instant) -> RepairReport {
        let mut state = self.state.lock();
        RepairReport {
            findings: state.findings.clone(),
            backlog: state.queue.backlog(now),
            is_recovering: state.queue.is_recovering(),
            plan: state.queue.plan(),
            damage: state.damage.clone(),
            moves: state.moves.clone(),
        }
    }
}
