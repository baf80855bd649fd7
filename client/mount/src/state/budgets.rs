//! The room that each known quota leaves, and the part of it that this mount's unsent changes hold.
//!
//! Invariant: between two answers of the supernodes, a budget only shrinks. It therefore admits no more than fits,
//! unless another client takes the room. A deletion needs no bookkeeping: the next shortage sends the queue and asks.
//!
//! `claims.rs` finds the budgets that a change concerns, and `publish/quotas.rs` asks the supernodes.

use std::collections::HashMap;
use std::time::Duration;

use common::time::Instant;
use proto::mounts::v1::QuotaRoom;
use proto::quota_room::Amount;

/// How long an answer admits further changes. Other clients may be filling the same directory.
pub(crate) const ANSWER_LIFETIME: Duration = Duration::from_secs(1);

/// The share of one budget in a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Charge {
    /// The inode number of the budget's directory.
    pub(super) directory: u64,
    pub(super) amount: Amount,
    /// The part of the budget that the same file holds already.
    pub(super) earlier: Amount,
}

/// The limits of one directory. Those above the mount's root belong to the root.
#[derive(Default)]
pub(super) struct Budget {
    /// `None` until the supernodes have answered, and after any quota was set.
    rooms: Option<Vec<QuotaRoom>>,
    answered_at: Instant,
    /// The growth that `rooms` lacks, and that the mount has accepted.
    pub(super) held: Amount,
    /// No change was on its way during the last request, so `held` counted nothing twice.
    pub(super) is_exact: bool,
    /// The sum of the changes that have ended. An answer may lack those that end during its request.
    pub(super) ended: Amount,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Fits,
    Unknown,
    /// With the message of `E_QUOTA`.
    Exceeds(String),
}

impl Budget {
    pub(super) fn record_answer(&mut self, rooms: Vec<QuotaRoom>, held: Amount, now: Instant) {
        self.rooms = Some(rooms);
        self.held = held;
        self.answered_at = now;
    }

    pub(super) fn is_fresh(&self, now: Instant) -> bool {
        self.rooms.is_some() && now.since(self.answered_at) < ANSWER_LIFETIME
    }

    pub(super) fn judge(&self, charge: Charge, now: Instant) -> Verdict {
        let Some(rooms) = &self.rooms else { return Verdict::Unknown };
        let concerned = || rooms.iter().filter(|room| charge.amount.counted_by(room) > 0);
        // The queue has its own rules for the room in a bucket.
        if !self.is_fresh(now) && concerned().any(|room| !room.counts_versions) {
            return Verdict::Unknown;
        }
        let total = self.held.plus(charge.amount);
        let exceeded = concerned().filter(|room| total.counted_by(room) > room.left);
        let Some(room) = exceeded.min_by_key(|room| (room.counts_files, room.left)) else { return Verdict::Fits };
        // An upload of the same file would get these figures.
        let left = room.left.saturating_sub(self.held.minus(charge.earlier).counted_by(room));
        let needed = charge.earlier.plus(charge.amount).counted_by(room);
        Verdict::Exceeds(QuotaRoom { left, ..room.clone() }.describe(needed))
    }

    /// The room for further changes. A unit without a limit has `u64::MAX`.
    pub(super) fn left(&self) -> Amount {
        let left = |counts_files| {
            let rooms = self.rooms.iter().flatten().filter(|room| room.counts_files == counts_files);
            rooms.map(|room| room.left.saturating_sub(self.held.counted_by(room))).min().unwrap_or(u64::MAX)
        };
        Amount { bytes: left(false), files: left(true) }
    }

    /// Whether the accepted changes exceed the limit of a directory, because another client has taken their room.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.rooms.iter().flatten().any(|room| !room.counts_versions && self.held.counted_by(room) > room.left)
    }
}

#[derive(Default)]
pub(crate) struct Budgets {
    /// By the inode number of the directory. Where creations are deferred, this has every directory with a quota.
    pub(super) by_directory: HashMap<u64, Budget>,
    /// The changes of names that are being made, which the tree does not show. By the inode number of the directory.
    pub(super) reserved: HashMap<u64, Amount>,
    /// The highest `Quotas.changes` so far.
    pub(super) changes: u64,
    /// The value of `changes` when the mount last learned all quotas below its root.
    pub(super) listed_changes: u64,
    /// Rises whenever the quotas above a file may have become different.
    revision: u64,
    /// The supernodes have not answered, so all changes are admitted until this time.
    pub(crate) waived_until: Instant,
}

impl Budgets {
    /// Whether any directory of the installation may have a quota.
    pub(crate) const fn may_limit_directories(&self) -> bool {
        self.changes > 0
    }

    pub(crate) const fn revision(&self) -> u64 {
        self.revision
    }

    /// Call this with the `Quotas.changes` of any reply.
    pub(crate) fn follow_changes(&mut self, changes: u64) {
        if changes > self.changes {
            self.changes = changes;
            self.revision += 1;
            self.by_directory.values_mut().for_each(|budget| budget.rooms = None);
        }
    }

    /// Call this after a directory has got another parent.
    pub(crate) fn record_directory_move(&mut self) {
        self.revision += u64::from(self.may_limit_directories());
    }

    pub(crate) fn reserve(&mut self, charges: &[Charge]) {
        for charge in charges {
            let reserved = self.reserved.entry(charge.directory).or_default();
            *reserved = reserved.plus(charge.amount);
        }
    }

    /// Ends a reservation. Its change is in the tree or at the supernodes by now, or has failed.
    pub(crate) fn release(&mut self, charges: &[Charge]) {
        for charge in charges {
            let rest = self.reserved.remove(&charge.directory).unwrap_or_default().minus(charge.amount);
            if !rest.is_zero() {
                self.reserved.insert(charge.directory, rest);
            }
        }
        self.record_ended(charges);
    }

    pub(super) fn record_ended(&mut self, charges: &[Charge]) {
        for charge in charges {
            self.by_directory.entry(charge.directory).and_modify(|it| it.ended = it.ended.plus(charge.amount));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::new(Duration::ZERO);

    /// A budget with room for 40 bytes, of which changes hold 30.
    fn budget(counts_versions: bool) -> Budget {
        let holder = "directory /p".to_owned();
        let room = QuotaRoom { holder, left: 40, limit: Some(100), counts_versions, ..QuotaRoom::default() };
        let mut budget = Budget::default();
        budget.record_answer(vec![room], Amount::file(30), START);
        budget
    }

    fn charge(bytes: u64) -> Charge {
        Charge { directory: 3, amount: Amount::file(bytes), earlier: Amount { bytes: 5, files: 0 } }
    }

    #[test]
    fn room_fits_exactly_and_the_refusal_counts_the_whole_file() {
        assert_eq!(budget(false).judge(charge(10), START), Verdict::Fits);
        let message = "cannot add 16 B: the quota of directory /p (100 B) has room for 15 B";
        assert_eq!(budget(false).judge(charge(11), START), Verdict::Exceeds(message.to_owned()));
        assert_eq!(budget(false).left(), Amount { bytes: 10, files: u64::MAX });
    }

    #[test]
    fn only_a_concerned_limit_of_a_directory_expires() {
        let later = START + ANSWER_LIFETIME;
        assert_eq!(budget(false).judge(charge(1), later), Verdict::Unknown);
        assert_eq!(budget(false).judge(charge(0), later), Verdict::Fits);
        assert_eq!(budget(true).judge(charge(1), later), Verdict::Fits);
    }

    #[test]
    fn reservations_add_up_and_leave_nothing_behind() {
        let mut budgets = Budgets::default();
        budgets.reserve(&[charge(1), charge(2)]);
        budgets.release(&[charge(1)]);
        assert_eq!(budgets.reserved[&3], Amount::file(2));
        budgets.release(&[charge(2)]);
        assert!(budgets.reserved.is_empty());
    }

    #[test]
    fn new_quota_ends_all_answers_once() {
        let mut budgets = Budgets::default();
        for (changes, expected) in [(2, Verdict::Unknown), (2, Verdict::Fits), (1, Verdict::Fits)] {
            budgets.by_directory.insert(3, budget(true));
            budgets.follow_changes(changes);
            assert_eq!(budgets.by_directory[&3].judge(charge(1), START), expected);
        }
    }
}
