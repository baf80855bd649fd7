//! Decides how much of its trash a bucket must purge when the disks fill up (P8).
//!
//! Purged chunks wait for their undo window, so the purge begins while there is still room for the writes of that time.
//! Below that headroom, each write takes twice its size from the trash of its own bucket, until the headroom is back.
//!
//! Invariant: a bucket purges only in proportion to its own writes. One that writes nothing keeps all of its trash.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Instant;

use crate::core::room::Room;

/// The period over which the rate of writes is measured. A longer one notices a new writer too late, and a shorter one
/// takes a burst for a steady rate.
const RATE_PERIOD: Duration = Duration::from_secs(450);
/// The headroom covers the writes of this many periods: over twice the default time that reclaiming takes.
const HEADROOM_PERIODS: u64 = 4;
/// A cluster reports a release as being reclaimed within about this time.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// How long the writes to a bucket wait for space that is being reclaimed. Clients retry for longer.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// On small disks, a tenth of the room is less than an ordinary burst of writes.
const BURST_BYTES: u64 = 4 << 30;
/// The most that a refused write purges beyond its own size.
const MARGIN_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub(crate) struct Pressure {
    accounts: BTreeMap<String, Account>,
    written: Recent,
    released: Recent,
}

#[derive(Default)]
struct Account {
    written: Recent,
    /// The bytes to purge.
    debt: u64,
    /// The bytes that were purged in advance, because items are purged whole.
    credit: u64,
    /// When the first write since the last successful one was refused.
    waiting_since: Option<Instant>,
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
    /// The trash of its bucket that may be purged.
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
    /// Returns whether the bucket must purge.
    pub(crate) fn record_write(&mut self, bucket: &str, bytes: u64, room: Room, now: Instant) -> bool {
        self.written.add(bytes, RATE_PERIOD, now);
        let expected = self.expected_room(room, now);
        // The claims of other buckets have a limited effect, because a client need not send what it has planned.
        let for_all = self.written.get(RATE_PERIOD, now).saturating_mul(HEADROOM_PERIODS).min(room.capacity / 4);
        let for_bursts = (room.capacity / 4).min(BURST_BYTES).max(room.capacity / 10);
        let account = self.accounts.entry(bucket.to_owned()).or_default();
        account.written.add(bytes, RATE_PERIOD, now);
        account.waiting_since.take_if(|since| now.since(*since) > REPORT_DELAY);
        let for_bucket = account.written.get(RATE_PERIOD, now).saturating_mul(HEADROOM_PERIODS);
        let headroom = for_bucket.max(for_all).max(for_bursts);
        let owed = headroom.saturating_sub(expected).min(bytes.saturating_mul(2));
        account.debt = account.debt.saturating_add(owed.saturating_sub(account.credit));
        account.credit = account.credit.saturating_sub(owed);
        account.debt > 0
    }

    pub(crate) fn record_refusal(&mut self, bucket: &str, write: Refused, room: Room, now: Instant) -> Verdict {
        let expected = self.expected_room(room, now);
        let lacking = write.size_bytes.saturating_add(1).saturating_sub(expected);
        if lacking > write.purgeable_bytes || write.size_bytes >= room.capacity {
            return Verdict::Full;
        }
        let account = self.accounts.entry(bucket.to_owned()).or_default();
        account.written.add(0, RATE_PERIOD, now);
        if lacking > 0 {
            account.debt = account.debt.max(lacking.saturating_add(write.size_bytes.min(MARGIN_BYTES_MAX)));
        }
        if now.since(*account.waiting_since.get_or_insert(now)) < WAIT_MAX {
            Verdict::Wait
        } else if lacking > 0 || expected > room.now {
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

    /// Returns the bytes that each bucket must purge now. A debt that the trash cannot pay is dropped.
    pub(crate) fn take_debts(&mut self, now: Instant) -> Vec<(String, u64)> {
        self.accounts.retain(|_, account| now.since(account.written.at) < 8 * RATE_PERIOD);
        let debtors = self.accounts.iter_mut().filter(|(_, account)| account.debt > 0);
        debtors.map(|(bucket, account)| (bucket.clone(), std::mem::take(&mut account.debt))).collect()
    }

    pub(crate) fn record_purge(&mut self, bucket: &str, debt: u64, freed: u64, now: Instant) {
        self.record_release(freed, now);
        if let Some(account) = self.accounts.get_mut(bucket) {
            account.credit = account.credit.saturating_add(freed.saturating_sub(debt));
        }
    }

    fn expected_room(&self, room: Room, now: Instant) -> u64 {
        room.later.saturating_add(self.released.get(REPORT_DELAY, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::new(Duration::ZERO);

    const fn room(bytes: u64) -> Room {
        Room { now: bytes, later: bytes, capacity: 10_000 }
    }

    #[test]
    fn only_the_writer_purges_and_only_in_proportion_to_its_writes() {
        let mut pressure = Pressure::default();
        assert!(!pressure.record_write("idle", 10, room(2500), NOW));
        assert!(pressure.record_write("busy", 10, room(500), NOW));
        assert_eq!(pressure.take_debts(NOW), [("busy".to_owned(), 20)]);
        // A large item pays for the next writes.
        pressure.record_purge("busy", 20, 50, NOW);
        assert!(!pressure.record_write("busy", 10, room(500), NOW));
        assert!(pressure.record_write("busy", 10, room(500), NOW));
        assert_eq!(pressure.take_debts(NOW), [("busy".to_owned(), 10)]);
    }

    #[test]
    fn fast_writer_purges_early_without_forcing_others_to() {
        let mut pressure = Pressure::default();
        assert!(pressure.record_write("fast", 4000, room(6000), NOW));
        assert!(!pressure.record_write("slow", 10, room(6000), NOW));
    }

    #[test]
    fn new_steady_writer_never_runs_out_of_room() {
        let (capacity, size, pause, reclaim_time) = (280, 16, Duration::from_secs(60), Duration::from_secs(760));
        let (mut pressure, mut kept, mut purges) = (Pressure::default(), 0, Vec::<(Instant, u64)>::new());
        for count in 0..100 {
            let now = NOW + pause * count;
            purges.retain(|(at, _)| now.since(*at) < reclaim_time);
            let reclaiming: u64 = purges.iter().map(|(_, bytes)| bytes).sum();
            assert!(kept + reclaiming + size < capacity, "write {count} is refused");
            kept += size;
            let room = Room { now: capacity - kept - reclaiming, later: capacity - kept, capacity };
            pressure.record_write("b", size, room, now);
            for (bucket, debt) in pressure.take_debts(now) {
                let freed = debt.next_multiple_of(size).min(kept - size);
                pressure.record_purge(&bucket, debt, freed, now);
                purges.push((now, freed));
                kept -= freed;
            }
        }
    }

    #[test]
    fn refused_write_purges_only_if_it_then_fits_and_waits_for_a_limited_time() {
        let mut pressure = Pressure::default();
        let mut refuse = |purgeable_bytes, now| {
            let verdict = pressure.record_refusal("b", Refused { size_bytes: 300, purgeable_bytes }, room(100), now);
            (verdict, pressure.take_debts(now).len())
        };
        assert_eq!(refuse(200, NOW), (Verdict::Full, 0));
        assert_eq!(refuse(201, NOW), (Verdict::Wait, 1));
        assert_eq!(refuse(201, NOW + WAIT_MAX), (Verdict::TryLater, 1));
    }

    #[test]
    fn refusal_promises_room_only_if_some_is_being_reclaimed() {
        let mut pressure = Pressure::default();
        let write = Refused { size_bytes: 300, purgeable_bytes: 0 };
        assert_eq!(pressure.record_refusal("b", write, room(400), NOW), Verdict::Wait);
        assert_eq!(pressure.record_refusal("b", write, room(400), NOW + WAIT_MAX), Verdict::Full);
        let reclaiming = Room { now: 100, ..room(400) };
        assert_eq!(pressure.record_refusal("b", write, reclaiming, NOW + WAIT_MAX), Verdict::TryLater);
    }
}
