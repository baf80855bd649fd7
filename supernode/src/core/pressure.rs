//! Decides how much trash the writers must purge when the disks fill up (P8).
//!
//! Purged chunks wait for their undo window, so the purge begins while there is still room for the writes of that time.
//! Below that headroom, each write takes twice the bytes that it has stored, until the headroom is back.
//!
//! Invariant (P6): a writer purges only in proportion to the bytes that the nodes have stored for her, or that a
//! refused write lacks. The callers decide whose writes count, and whether the room is known.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::BucketId;
use common::time::Instant;

use crate::core::room::Room;

/// The period over which the rate of writes is measured. A longer one notices a new writer too late.
const RATE_PERIOD: Duration = Duration::from_secs(450);
/// The headroom covers the writes of this many periods: over twice the default time that reclaiming takes.
const HEADROOM_PERIODS: u64 = 5;
/// The largest burst of this length does not count for the rate, because one burst does not show that more follow.
const BURST_PERIOD: Duration = Duration::from_secs(60);
/// A cluster reports a release as being reclaimed within about this time.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// How long writes wait for space that is being reclaimed. Clients retry for longer.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// On small disks, a tenth of the room is less than an ordinary burst of writes.
const BURST_BYTES: u64 = 4 << 30;
/// The most that a refused write purges beyond what it lacks.
const MARGIN_BYTES_MAX: u64 = 64 << 20;

/// The writers who may purge the same trash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Writers {
    pub(crate) bucket: BucketId,
    /// They may purge the items from this path and below. Empty: the whole bucket. `None`: nothing.
    pub(crate) scope: Option<String>,
}

#[derive(Default)]
pub(crate) struct Pressure {
    accounts: BTreeMap<Writers, Account>,
    released: Recent,
}

#[derive(Default)]
struct Account {
    rate: Rate,
    /// The bytes to purge.
    debt: u64,
    /// The bytes that were purged in advance, because items are purged whole.
    credit: u64,
    /// When the first write since the last successful one was refused.
    waiting_since: Option<Instant>,
}

#[derive(Default)]
struct Rate {
    written: Recent,
    /// When the current burst began, and its bytes.
    burst: Option<(Instant, u64)>,
    largest_burst: Recent,
}

impl Rate {
    fn add(&mut self, bytes: u64, now: Instant) {
        self.written.add(bytes, RATE_PERIOD, now);
        self.burst.take_if(|(since, _)| now.since(*since) >= BURST_PERIOD);
        let (_, burst) = self.burst.get_or_insert((now, 0));
        *burst = burst.saturating_add(bytes);
        self.largest_burst.add(burst.saturating_sub(self.largest_burst.get(RATE_PERIOD, now)), RATE_PERIOD, now);
    }

    /// The bytes of one period.
    fn steady_bytes(&self, now: Instant) -> u64 {
        self.written.get(RATE_PERIOD, now).saturating_sub(self.largest_burst.get(RATE_PERIOD, now))
    }
}

/// A sum that decays exponentially. At a steady rate, it equals the bytes of one period.
#[derive(Clone, Copy, Default)]
struct Recent {
    bytes: f64,
    at: Instant,
}

impl Recent {
    fn get(self, period: Duration, now: Instant) -> u64 {
        (self.bytes * (-now.since(self.at).as_secs_f64() / period.as_secs_f64()).exp()) as u64
    }

    fn add(&mut self, bytes: u64, period: Duration, now: Instant) {
        *self = Self { bytes: self.get(period, now).saturating_add(bytes) as f64, at: now };
    }
}

/// A write for which no cluster has room.
#[derive(Clone, Copy)]
pub(crate) struct Refused {
    pub(crate) size_bytes: u64,
    /// The bytes whose release makes it fit. `None` if it never fits.
    pub(crate) shortfall_bytes: Option<u64>,
    /// The trash that it may purge.
    pub(crate) purgeable_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The room is on its way.
    Wait,
    /// The room is on its way, but the writer has waited long enough.
    TryLater,
    /// Neither purging nor reclaiming would make the write fit, so nothing is purged.
    Full,
}

impl Pressure {
    /// Records bytes that the nodes have stored. Nothing is purged for them unless the `room` is known. Returns
    /// the debt that they add.
    pub(crate) fn record_write(&mut self, writers: Writers, bytes: u64, room: Option<Room>, now: Instant) -> u64 {
        let released = self.released.get(REPORT_DELAY, now);
        let account = self.accounts.entry(writers).or_default();
        account.rate.add(bytes, now);
        account.waiting_since.take_if(|since| now.since(*since) > REPORT_DELAY);
        let Some(room) = room else { return 0 };
        let for_bursts = (room.capacity / 4).min(BURST_BYTES).max(room.capacity / 10);
        let headroom = account.rate.steady_bytes(now).saturating_mul(HEADROOM_PERIODS).max(for_bursts);
        let expected = room.later.saturating_add(room.reserved).saturating_add(released);
        let owed = headroom.saturating_sub(expected).min(bytes.saturating_mul(2));
        let debt = owed.saturating_sub(account.credit);
        account.debt = account.debt.saturating_add(debt);
        account.credit = account.credit.saturating_sub(owed);
        debt
    }

    pub(crate) fn cancel_debt(&mut self, writers: &Writers, bytes: u64) {
        if let Some(account) = self.accounts.get_mut(writers) {
            account.debt = account.debt.saturating_sub(bytes);
        }
    }

    pub(crate) fn record_refusal(&mut self, writers: Writers, write: Refused, room: Room, now: Instant) -> Verdict {
        let released = self.released.get(REPORT_DELAY, now);
        let lacking = write.shortfall_bytes.map(|bytes| bytes.saturating_sub(released));
        let Some(lacking) = lacking.filter(|bytes| *bytes <= write.purgeable_bytes) else { return Verdict::Full };
        let account = self.accounts.entry(writers).or_default();
        account.rate.add(0, now);
        if lacking > 0 {
            account.debt = account.debt.max(lacking.saturating_add(write.size_bytes.min(MARGIN_BYTES_MAX)));
        }
        if now.since(*account.waiting_since.get_or_insert(now)) < WAIT_MAX {
            Verdict::Wait
        } else if lacking > 0 || room.later.saturating_add(released) > room.now {
            Verdict::TryLater
        } else {
            // Uploads in progress hold the room.
            Verdict::Full
        }
    }

    /// Counts content whose release the clusters have not reported yet.
    pub(crate) fn record_release(&mut self, bytes: u64, now: Instant) {
        self.released.add(bytes, REPORT_DELAY, now);
    }

    /// Returns the bytes that must be purged now. A debt that the trash cannot pay is dropped.
    pub(crate) fn take_debts(&mut self, now: Instant) -> Vec<(Writers, u64)> {
        self.accounts.retain(|_, account| now.since(account.rate.written.at) < 8 * RATE_PERIOD);
        let debtors = self.accounts.iter_mut().filter(|(_, account)| account.debt > 0);
        debtors.map(|(writers, account)| (writers.clone(), std::mem::take(&mut account.debt))).collect()
    }

    pub(crate) fn record_purge(&mut self, writers: &Writers, debt: u64, freed: u64, now: Instant) {
        self.record_release(freed, now);
        if let Some(account) = self.accounts.get_mut(writers) {
            account.credit = account.credit.saturating_add(freed.saturating_sub(debt));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::new(Duration::ZERO);

    const fn room(bytes: u64) -> Room {
        Room { now: bytes, later: bytes, reserved: 0, capacity: 10_000 }
    }

    fn writers(bucket: u64) -> Writers {
        Writers { bucket: BucketId::new(bucket), scope: Some(String::new()) }
    }

    /// The debts after a write.
    fn write(pressure: &mut Pressure, bucket: u64, bytes: u64, room: Room, now: Instant) -> Vec<(Writers, u64)> {
        pressure.record_write(writers(bucket), bytes, Some(room), now);
        pressure.take_debts(now)
    }

    #[test]
    fn only_the_writer_purges_and_only_in_proportion_to_its_writes() {
        let mut pressure = Pressure::default();
        assert_eq!(write(&mut pressure, 1, 10, room(2500), NOW), []);
        assert_eq!(write(&mut pressure, 2, 10, room(500), NOW), [(writers(2), 20)]);
        // A large item pays for the next writes.
        pressure.record_purge(&writers(2), 20, 50, NOW);
        assert_eq!(write(&mut pressure, 2, 10, room(500), NOW), []);
        assert_eq!(write(&mut pressure, 2, 10, room(500), NOW), [(writers(2), 10)]);
    }

    #[test]
    fn steady_writer_purges_early_without_forcing_others_to_but_a_burst_does_not() {
        let mut pressure = Pressure::default();
        assert_eq!(write(&mut pressure, 1, 2000, room(8000), NOW), []);
        assert_eq!(write(&mut pressure, 1, 2000, room(6000), NOW + BURST_PERIOD / 2), []);
        assert_eq!(write(&mut pressure, 1, 10, room(6000), NOW + 3 * BURST_PERIOD), []);
        assert_eq!(write(&mut pressure, 1, 2000, room(4000), NOW + 4 * BURST_PERIOD).len(), 1);
        assert_eq!(write(&mut pressure, 2, 10, room(4000), NOW + 4 * BURST_PERIOD), []);
    }

    #[test]
    fn neither_reservations_nor_an_unknown_room_are_a_shortage() {
        let mut pressure = Pressure::default();
        assert_eq!(write(&mut pressure, 1, 10, Room { reserved: 2000, ..room(500) }, NOW), []);
        pressure.record_write(writers(1), 10, None, NOW);
        assert_eq!(pressure.take_debts(NOW), []);
    }

    #[test]
    fn new_steady_writer_never_runs_out_of_room() {
        let (capacity, size, pause, reclaim_time) = (280, 16, Duration::from_secs(60), Duration::from_secs(760));
        let (mut pressure, mut kept, mut purges) = (Pressure::default(), 0, Vec::<(Instant, u64)>::new());
        let scale = |mib: u64| mib << 20;
        for count in 0..100 {
            let now = NOW + pause * count;
            purges.retain(|(at, _)| now.since(*at) < reclaim_time);
            let reclaiming: u64 = purges.iter().map(|(_, bytes)| bytes).sum();
            assert!(kept + reclaiming + size < capacity, "write {count} is refused");
            kept += size;
            let (free, later) = (scale(capacity - kept - reclaiming), scale(capacity - kept));
            let room = Room { now: free, later, reserved: 0, capacity: scale(capacity) };
            for (writers, debt) in write(&mut pressure, 1, scale(size), room, now) {
                let freed = debt.div_ceil(scale(1)).next_multiple_of(size).min(kept - size);
                pressure.record_purge(&writers, debt, scale(freed), now);
                purges.push((now, freed));
                kept -= freed;
            }
        }
    }

    #[test]
    fn refused_write_purges_only_if_it_then_fits_and_waits_for_a_limited_time() {
        let mut pressure = Pressure::default();
        let mut refuse = |shortfall_bytes, purgeable_bytes, now| {
            let write = Refused { size_bytes: 300, shortfall_bytes, purgeable_bytes };
            (pressure.record_refusal(writers(1), write, room(100), now), pressure.take_debts(now).len())
        };
        assert_eq!(refuse(None, u64::MAX, NOW), (Verdict::Full, 0));
        assert_eq!(refuse(Some(201), 200, NOW), (Verdict::Full, 0));
        assert_eq!(refuse(Some(201), 201, NOW), (Verdict::Wait, 1));
        assert_eq!(refuse(Some(201), 201, NOW + WAIT_MAX), (Verdict::TryLater, 1));
    }

    #[test]
    fn refusal_promises_room_only_if_some_is_being_reclaimed() {
        let mut pressure = Pressure::default();
        let write = Refused { size_bytes: 300, shortfall_bytes: Some(0), purgeable_bytes: 0 };
        assert_eq!(pressure.record_refusal(writers(1), write, room(400), NOW), Verdict::Wait);
        assert_eq!(pressure.record_refusal(writers(1), write, room(400), NOW + WAIT_MAX), Verdict::Full);
        let reclaiming = Room { now: 100, ..room(400) };
        assert_eq!(pressure.record_refusal(writers(1), write, reclaiming, NOW + WAIT_MAX), Verdict::TryLater);
    }
}
