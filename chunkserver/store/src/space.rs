//! Space accounting of one disk: used bytes, reserved bytes, free bytes.
//!
//! Invariant: used and reserved bytes together never exceed the capacity minus the configured reserve, even with
//! concurrent writers. A reservation ([`Reservation`]) is a guard that moves with the record and is released when
//! dropped.

use std::sync::Arc;
use std::time::Duration;

use common::disk::Space as FileSystem;
use common::time::{Clock, Instant};
use common::units::ByteCount;
use parking_lot::Mutex;

/// How long a measurement of the file system's free space is valid.
const MEASURE_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Space {
    capacity: Option<u64>,
    reserve: u64,
    /// Bytes that other components of this node keep free on the file system.
    beside: u64,
    pub(super) clock: Clock,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    used: u64,
    reserved: u64,
    /// Writers that hold a segment.
    writers: u32,
    /// Writers that hold only memory.
    small_writers: u32,
    file_system: FileSystem,
    /// Bytes reserved since the file system was measured.
    reserved_since: u64,
    measured: Option<Instant>,
}

/// Why a reservation was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReserveError {
    Full,
    Busy,
}

/// Space reserved for one record. Free the unused part on the disk before dropping it, so that the next measurement
/// finds that space.
pub(super) struct Reservation {
    space: Arc<Space>,
    bytes: u64,
    /// The part of `bytes` that the finished record takes.
    stored_bytes: u64,
    holds_segment: bool,
}

impl Counts {
    const fn writers_of(&mut self, holds_segment: bool) -> &mut u32 {
        if holds_segment { &mut self.writers } else { &mut self.small_writers }
    }
}

/// A snapshot of the counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpaceUsage {
    pub(super) capacity: u64,
    pub(super) used: u64,
    pub(super) reserved: u64,
    /// Bytes that can still be reserved.
    pub(super) free: u64,
    pub(super) writers: u32,
    /// The file system as last measured. Its available bytes exclude the configured reserve, the reserves of the node's
    /// other components, and reservations since the measurement.
    pub(super) file_system: FileSystem,
}

impl Space {
    pub(super) fn new(capacity: Option<ByteCount>, reserve: ByteCount, beside: ByteCount, clock: Clock) -> Arc<Self> {
        Arc::new(Self {
            capacity: capacity.map(ByteCount::get),
            reserve: reserve.get(),
            beside: beside.get(),
            clock,
            counts: Mutex::default(),
        })
    }

    /// Whether the last measurement of the file system is outdated.
    pub(super) fn is_stale(&self) -> bool {
        let now = self.clock.now();
        let measured = self.counts.lock().measured;
        measured.is_none_or(|at| now.since(at) >= MEASURE_PERIOD)
    }

    pub(super) fn record_measurement(&self, file_system: FileSystem) {
        let mut counts = self.counts.lock();
        counts.file_system = file_system;
        counts.reserved_since = 0;
        counts.measured = Some(self.clock.now());
    }

    pub(super) fn usage(&self) -> SpaceUsage {
        let counts = self.counts.lock();
        self.compute_usage(&counts)
    }

    fn compute_usage(&self, counts: &Counts) -> SpaceUsage {
        let taken = counts.used + counts.reserved + self.reserve;
        let available = counts.file_system.available.get();
        let physical = available.saturating_sub(counts.reserved_since + self.reserve + self.beside);
        let total = counts.file_system.total.get();
        let capacity = self.capacity.map_or(total, |limit| limit.min(total));
        SpaceUsage {
            capacity,
            used: counts.used,
            reserved: counts.reserved,
            free: capacity.saturating_sub(taken).min(physical),
            writers: counts.writers,
            file_system: FileSystem { available: ByteCount::new(physical), ..counts.file_system },
        }
    }

    /// Reserves `bytes`, unless `writers_max` writers of the same kind (with or without a segment) are active
    /// already.
    pub(super) fn reserve(
        self: &Arc<Self>,
        bytes: u64,
        holds_segment: bool,
        writers_max: u32,
    ) -> Result<Reservation, ReserveError> {
        let mut counts = self.counts.lock();
        if self.compute_usage(&counts).free < bytes {
            return Err(ReserveError::Full);
        }
        let writers = counts.writers_of(holds_segment);
        if *writers >= writers_max {
            return Err(ReserveError::Busy);
        }
        *writers += 1;
        counts.reserved += bytes;
        counts.reserved_since += bytes;
        Ok(Reservation { space: Arc::clone(self), bytes, stored_bytes: 0, holds_segment })
    }

    /// Accounts for `bytes` that the directory `other` has reserved, if it is on the same file system.
    pub(super) fn record_other_reservation(&self, other: &Space, bytes: u64) {
        let theirs = other.counts.lock().file_system.file_system;
        let mut counts = self.counts.lock();
        if theirs.is_some() && theirs == counts.file_system.file_system {
            counts.reserved_since += bytes;
        }
    }

    /// Sets the used bytes to the amount that recovery found.
    pub(super) fn set_used(&self, bytes: u64) {
        self.counts.lock().used = bytes;
    }

    /// Accounts for bytes that are written without a reservation: journals, checkpoints and segment heads.
    pub(super) fn add(&self, bytes: u64) {
        self.counts.lock().used += bytes;
    }

    /// Counts bytes as free again.
    pub(super) fn remove(&self, bytes: u64) {
        let mut counts = self.counts.lock();
        counts.used = counts.used.saturating_sub(bytes);
        // The last measurement is outdated: measure again.
        counts.measured = None;
    }
}

impl Reservation {
    /// Converts the reservation into the used space of a record of `bytes`, of which `hole_bytes` are holes.
    pub(super) fn commit(mut self, bytes: u64, hole_bytes: u64) {
        self.stored_bytes = bytes.saturating_sub(hole_bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut counts = self.space.counts.lock();
        counts.reserved = counts.reserved.saturating_sub(self.bytes);
        counts.used += self.stored_bytes;
        if self.stored_bytes < self.bytes {
            // The file system has more space than the reservations suggest: measure again.
            counts.measured = None;
        }
        let writers = counts.writers_of(self.holds_segment);
        *writers = writers.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_system(available: u64) -> FileSystem {
        FileSystem { total: ByteCount::new(10_000), available: ByteCount::new(available), file_system: Some(7) }
    }

    fn space(capacity: Option<u64>, available: u64) -> Arc<Space> {
        let (capacity, none) = (capacity.map(ByteCount::new), ByteCount::default());
        let space = Space::new(capacity, ByteCount::new(100), none, Clock::real());
        space.record_measurement(file_system(available));
        space
    }

    #[test]
    fn reservations_never_exceed_the_capacity() {
        let space = space(Some(1000), 10_000);
        let first = space.reserve(600, true, 9).ok().unwrap();
        assert_eq!(space.reserve(301, true, 9).err(), Some(ReserveError::Full));
        assert_eq!(space.reserve(1, true, 1).err(), Some(ReserveError::Busy));
        let second = space.reserve(300, false, 1).ok().unwrap();
        assert_eq!(space.usage().free, 0);
        assert_eq!(space.usage().writers, 1);
        first.commit(600, 100);
        drop(second);
        assert_eq!((space.usage().used, space.usage().reserved), (500, 0));
        assert_eq!(space.usage().free, 400);
        assert_eq!(space.usage().writers, 0);
    }

    #[test]
    fn reservations_are_limited_by_free_file_system_space() {
        let space = space(None, 1000);
        assert_eq!(space.usage().free, 900);
        let reservation = space.reserve(900, true, 9).ok().unwrap();
        reservation.commit(900, 0);
        assert!(space.reserve(1, true, 9).is_err(), "reservations since the last measurement count");
        space.remove(900);
        assert!(space.is_stale());
    }

    #[test]
    fn directories_on_one_file_system_do_not_promise_the_same_bytes() {
        let (one, other) = (space(None, 1000), space(None, 1000));
        other.record_other_reservation(&one, 600);
        assert_eq!(other.usage().free, 300);
        other.record_measurement(FileSystem { file_system: Some(8), ..file_system(1000) });
        other.record_other_reservation(&one, 600);
        assert_eq!(other.usage().free, 900);
    }

    #[test]
    fn reserve_of_other_directories_is_not_counted_as_free() {
        let beside = ByteCount::new(300);
        let space = Space::new(Some(ByteCount::new(5_000)), ByteCount::new(100), beside, Clock::real());
        let measured = |available| {
            space.record_measurement(file_system(available));
            space.usage().free
        };
        assert_eq!(measured(9_000), 4_900, "the other reserve does not reduce the directory's capacity");
        assert_eq!(measured(1_000), 600);
        assert_eq!(measured(400), 0);
    }
}
