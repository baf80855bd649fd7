//! Decides whether a cluster has the capacity for another fold.
//!
//! Invariants (P8): a fold waits neither for those of another [`FoldClass`] nor for those of other owners. The copies
//! of appended blobs, which exist twice until the blobs are reclaimed, leave most of the room to the writers.

use std::time::Duration;

use common::ids::UserId;
use common::time::ClusterTime;
use proto::patches::FoldClass;
use rusqlite::Connection;

use crate::core::room::Room;
use crate::model::buckets::bucket;
use crate::model::patches::cost::Cost;
use crate::model::patches::fold::Fold;
use crate::model::patches::{chain, trim};

/// The folds of one class that a cluster runs at a time. As many again may run for waiting readers.
const PER_CLASS_MAX: usize = 16;
/// An owner may always run one fold of each class, until the cluster runs this many in all.
const TOTAL_MAX: usize = 256;
/// A cluster's report shows the space of a finished fold within this time.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// Why a fold should begin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// A reader waits for it.
    Awaited,
    /// The file's patches, or all patches, are about to reach their limit.
    Urgent,
    /// The file has many patches.
    Due,
    Idle,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) owner: UserId,
    pub(super) class: FoldClass,
}

pub(super) struct Slots {
    taken: Vec<Slot>,
    room: Option<Room>,
    /// The copies of blobs that `room` may not reflect yet.
    copied_bytes: u64,
}

impl Slots {
    pub(super) fn read(
        tables: &Connection,
        running: &[Fold],
        room: Option<Room>,
        now: ClusterTime,
    ) -> rusqlite::Result<Self> {
        let copied_bytes = trim::recently_copied_bytes(tables, now, REPORT_DELAY)?;
        let mut slots = Self { taken: Vec::new(), room, copied_bytes };
        for fold in running {
            let owner = bucket::owner(tables, chain::referenced(tables, fold.chain)?.bucket)?;
            let cost = Cost::of(tables, fold.position(), fold.size_bytes)?;
            slots.take(Slot { owner, class: cost.class }, cost.copied_bytes());
        }
        Ok(slots)
    }

    pub(super) fn is_free(&self, slot: Slot, reason: Reason) -> bool {
        let limit = if reason == Reason::Awaited { 2 * PER_CLASS_MAX } else { PER_CLASS_MAX };
        self.taken.iter().filter(|it| it.class == slot.class).count() < limit
            || (self.taken.len() < TOTAL_MAX && !self.taken.contains(&slot))
    }

    /// The bytes of blobs that another fold may copy.
    pub(super) fn copy_bytes_max(&self, reason: Reason) -> u64 {
        let allowed = match (self.room, reason) {
            (None, _) | (_, Reason::Awaited) => return u64::MAX,
            (Some(room), Reason::Urgent) => room.now / 2,
            (Some(room), Reason::Due | Reason::Idle) => room.now.saturating_sub(room.later / 4 * 3),
        };
        allowed.saturating_sub(self.copied_bytes)
    }

    pub(super) fn take(&mut self, slot: Slot, copied_bytes: u64) {
        self.taken.push(slot);
        self.copied_bytes = self.copied_bytes.saturating_add(copied_bytes);
    }
}
