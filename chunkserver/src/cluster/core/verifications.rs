//! The verifications that drops wait for. Soft state of a leader.
//!
//! Invariant (P6): a redundant copy is given up only after the nodes have read the remaining copies of its chunk from
//! their disks, and found them intact. The log cannot prove that, because damage is silent until a copy is read.
//!
//! A caller repeats [`Verifications::confirm`] until it succeeds. Heartbeats carry the orders and the results in
//! between. A damaged copy stops counting, so its chunk is repaired instead, with the redundant copy as a source.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, Generation, ReplicaId};
use common::time::Instant;

/// Limit on the copies that are tracked for one purpose (P10).
const COPIES_MAX: usize = 1 << 16;
/// A copy is verified again if it has waited this long for the other copies of its chunk.
const AGE_MAX: Duration = Duration::from_secs(3600);
/// The delay before a failed verification is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const SWEEP_PERIOD: Duration = Duration::from_secs(1);

/// The step that waits, in order of priority. Each step has its own verification.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Purpose {
    /// The order that erases a surplus copy. It follows the commit by `drop_delay` or, after a pause, by much more.
    Erase,
    /// The commit after which a copy no longer counts, and its disk may be removed.
    Commit,
    /// The order that erases a copy which the log does not record.
    Inventory,
    /// The answer that allows the supernodes to release another cluster's copy.
    Release,
}

impl Purpose {
    /// How long the caller may take to ask again.
    const fn patience(self) -> Duration {
        match self {
            Self::Erase | Self::Release => Duration::from_secs(30),
            Self::Commit => Duration::from_secs(600),
            Self::Inventory => AGE_MAX,
        }
    }
}

/// A replica or a fragment that a chunk relies on after a drop.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RemainingCopy {
    pub(crate) disk: i64,
    pub(crate) replica: ReplicaId,
}

/// An item that may be dropped once the `remaining` copies are verified.
#[derive(Debug)]
pub(crate) struct PlannedDrop<T> {
    pub(crate) item: T,
    pub(crate) remaining: Vec<RemainingCopy>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Ordered,
    Intact,
    Failed,
}

#[derive(Clone, Copy, Debug)]
struct Verification {
    state: State,
    ordered: Instant,
    expires: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Verifications {
    by_purpose: BTreeMap<Purpose, BTreeMap<RemainingCopy, Verification>>,
    swept: Instant,
}

impl Verifications {
    /// Returns the items that may be dropped now, and orders the verifications that the others need.
    pub(crate) fn confirm<T>(&mut self, purpose: Purpose, drops: Vec<PlannedDrop<T>>, now: Instant) -> Vec<T> {
        self.forget_expired(now);
        drops.into_iter().filter(|it| self.confirm_copies(purpose, &it.remaining, now)).map(|it| it.item).collect()
    }

    fn confirm_copies(&mut self, purpose: Purpose, copies: &[RemainingCopy], now: Instant) -> bool {
        let known = self.by_purpose.entry(purpose).or_default();
        if copies.iter().all(|copy| known.get(copy).is_some_and(|it| it.state == State::Intact)) {
            // A result justifies one step. Only the order to erase is repeated, until the node has carried it out.
            if purpose != Purpose::Erase {
                for copy in copies {
                    known.remove(copy);
                }
            }
            return true;
        }
        if known.len() + copies.iter().filter(|copy| !known.contains_key(copy)).count() > COPIES_MAX {
            return false;
        }
        for copy in copies {
            let entry =
                known.entry(*copy).or_insert(Verification { state: State::Ordered, ordered: now, expires: now });
            if entry.state != State::Failed {
                entry.expires = (now + purpose.patience()).min(entry.ordered + AGE_MAX);
            }
        }
        false
    }

    /// Returns the first replicas to verify on `disk`.
    pub(crate) fn orders(&mut self, disk: i64, limit: usize, now: Instant) -> Vec<ReplicaId> {
        self.forget_expired(now);
        let first = RemainingCopy { disk, replica: ReplicaId::new(AttemptId::MIN, Generation::default()) };
        let on_disk =
            self.by_purpose.values().flat_map(|known| known.range(first..).take_while(|(copy, _)| copy.disk == disk));
        on_disk.filter(|(_, it)| it.state == State::Ordered).map(|(copy, _)| copy.replica).take(limit).collect()
    }

    /// Records a node's result, if it was ordered.
    pub(crate) fn record(&mut self, copy: RemainingCopy, is_intact: bool, now: Instant) {
        for entry in self.by_purpose.values_mut().filter_map(|known| known.get_mut(&copy)) {
            if is_intact {
                entry.state = State::Intact;
            } else {
                entry.state = State::Failed;
                entry.expires = now + RETRY_AFTER;
            }
        }
    }

    fn forget_expired(&mut self, now: Instant) {
        if now.since(self.swept) >= SWEEP_PERIOD {
            self.swept = now;
            self.by_purpose.values_mut().for_each(|known| known.retain(|_, it| now < it.expires));
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    fn copy(disk: i64) -> RemainingCopy {
        RemainingCopy { disk, replica: ReplicaId::first(AttemptId::new(Epoch::new(1), 1)) }
    }

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    /// The drop relies on the disks 1 and 2.
    fn may_drop(all: &mut Verifications, purpose: Purpose, seconds: u64) -> bool {
        let planned = PlannedDrop { item: (), remaining: vec![copy(1), copy(2)] };
        !all.confirm(purpose, vec![planned], at(seconds)).is_empty()
    }

    fn record_intact(all: &mut Verifications, seconds: u64) {
        [1, 2].into_iter().for_each(|disk| all.record(copy(disk), true, at(seconds)));
    }

    #[test]
    fn drop_waits_for_every_copy_and_only_the_failed_one_is_verified_again() {
        let mut all = Verifications::default();
        assert!(!may_drop(&mut all, Purpose::Erase, 0));
        all.record(copy(1), true, at(0));
        all.record(copy(2), false, at(0));
        for (seconds, orders) in [(1, [0, 0]), (20, [0, 1]), (40, [0, 1])] {
            assert!(!may_drop(&mut all, Purpose::Erase, seconds));
            assert_eq!([1, 2].map(|disk| all.orders(disk, 9, at(seconds)).len()), orders);
        }
        all.record(copy(2), true, at(41));
        assert!(may_drop(&mut all, Purpose::Erase, 42));
    }

    #[test]
    fn result_justifies_no_later_step() {
        let mut all = Verifications::default();
        assert!(!may_drop(&mut all, Purpose::Commit, 0));
        record_intact(&mut all, 0);
        assert_eq!([1, 1].map(|seconds| may_drop(&mut all, Purpose::Commit, seconds)), [true, false]);
        assert!(!may_drop(&mut all, Purpose::Erase, 1));
        record_intact(&mut all, 1);
        assert_eq!([2, 20, 40].map(|seconds| may_drop(&mut all, Purpose::Erase, seconds)), [true, true, false]);
    }

    #[test]
    fn drop_beyond_the_limit_waits_until_there_is_room() {
        let mut all = Verifications::default();
        let others = (3..).take(COPIES_MAX).map(|disk| PlannedDrop { item: (), remaining: vec![copy(disk)] });
        all.confirm(Purpose::Erase, others.collect(), at(0));
        for (seconds, orders) in [(0, 0), (31, 1)] {
            assert!(!may_drop(&mut all, Purpose::Erase, seconds));
            assert_eq!(all.orders(1, 9, at(seconds)).len(), orders);
        }
    }
}
