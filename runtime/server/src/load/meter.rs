//! The load at this server during the last [`WINDOW`].
//!
//! Invariants (P10): the memory is bounded, whatever the number of keys. Counting allocates only while the tables grow
//! to their limit, and waits for a lock only if all stripes are in use at once.
//!
//! The keys of requests have only numbers. A supernode turns them into names when it is asked.

use std::sync::Arc;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::load::v1::{MeterReading, UnixUserLoad};
use proto::load::{Amounts, LoadKey, RATE_SCALE, WINDOW};

use super::table::LoadTable;
use crate::metrics::RequestMetrics;

const KEYS_MAX: usize = 512;
/// A thread counts in the first stripe that is free, so the later ones stay empty unless threads collide.
const STRIPES: usize = 4;
const WINDOW_SECONDS: u64 = WINDOW.as_secs();
/// The window overlaps one second more than it lasts.
const SLICES: usize = WINDOW_SECONDS as usize + 1;
/// Turns the amounts of a whole second into their part of the rate.
const SLICE_FACTOR: u64 = RATE_SCALE / WINDOW_SECONDS;

/// A cloneable handle to the counts of one process.
#[derive(Clone)]
pub struct LoadMeter(Arc<Inner>);

struct Inner {
    clock: Clock,
    metrics: RequestMetrics,
    /// Each lock guards a ring of slices.
    stripes: [Mutex<[Slice; SLICES]>; STRIPES],
}

/// The load of one second of the clock.
struct Slice {
    second: u64,
    table: LoadTable,
}

impl LoadMeter {
    pub fn new(clock: Clock, metrics: RequestMetrics) -> Self {
        let ring = |_| Mutex::new(std::array::from_fn(|_| Slice { second: 0, table: LoadTable::new(KEYS_MAX) }));
        Self(Arc::new(Inner { clock, metrics, stripes: std::array::from_fn(ring) }))
    }

    pub fn count(&self, key: LoadKey, amounts: Amounts) {
        self.0.metrics.record_load(amounts);
        self.update(|table| table.add(key, amounts));
    }

    /// Counts the calls that `mount` has reported.
    pub fn count_unix_users(&self, mount: LoadKey, loads: Vec<UnixUserLoad>) {
        self.update(|table| {
            for load in loads {
                table.add_unix_user(mount, load.user.unwrap_or_default(), load.amounts.unwrap_or_default());
            }
        });
    }

    /// Changes a table of the current second.
    fn update(&self, change: impl FnOnce(&mut LoadTable)) {
        let Inner { clock, stripes, .. } = &*self.0;
        let second = clock.now().since(Instant::default()).as_secs();
        let [first, ..] = stripes;
        let mut ring = stripes.iter().find_map(|stripe| stripe.try_lock()).unwrap_or_else(|| first.lock());
        let slice = ring.get_mut(second as usize % SLICES).expect("the position is within the ring");
        if slice.second < second {
            slice.second = second;
            slice.table.clear();
        }
        change(&mut slice.table);
    }

    /// The rates over the last [`WINDOW`]. The oldest second counts with the part that is still within the window.
    pub fn read(&self) -> MeterReading {
        let now = self.0.clock.now().since(Instant::default());
        let oldest_factor = SLICE_FACTOR - SLICE_FACTOR * u64::from(now.subsec_millis()) / 1000;
        let mut sum = LoadTable::new(KEYS_MAX);
        for stripe in &self.0.stripes {
            for slice in &*stripe.lock() {
                match now.as_secs().saturating_sub(slice.second) {
                    0..WINDOW_SECONDS => sum.merge(&slice.table.to_reading(), SLICE_FACTOR),
                    WINDOW_SECONDS => sum.merge(&slice.table.to_reading(), oldest_factor),
                    _ => {}
                }
            }
        }
        sum.to_reading()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dbfs_tests::allocated;
    use proto::load::UnixUser;

    use super::*;
    use crate::metrics::MetricTable;

    fn meter(clock: &Clock) -> LoadMeter {
        LoadMeter::new(clock.clone(), RequestMetrics::create(&[]).unwrap())
    }

    fn key(number: u64) -> LoadKey {
        LoadKey { user_id: number, address_low: number, bucket: number, ..LoadKey::default() }
    }

    fn request_rate(meter: &LoadMeter) -> u64 {
        meter.read().total.unwrap().requests / RATE_SCALE
    }

    #[tokio::test(start_paused = true)]
    async fn steady_load_has_its_rate_and_leaves_with_the_window() {
        let clock = Clock::real();
        let meter = meter(&clock);
        for tenth in 1..=200 {
            meter.count(key(1), Amounts::REQUEST.times(10));
            clock.sleep(Duration::from_millis(100)).await;
            let expected = (2 * tenth).min(100);
            assert!(request_rate(&meter).abs_diff(expected) <= 2, "{} after {tenth} steps", request_rate(&meter));
        }
        clock.sleep(WINDOW + Duration::from_secs(1)).await;
        assert_eq!(meter.read(), MeterReading { total: Some(Amounts::default()), ..MeterReading::default() });
    }

    #[tokio::test(start_paused = true)]
    async fn calls_of_unix_users_have_a_rate_and_are_no_part_of_the_total() {
        let clock = Clock::real();
        let meter = meter(&clock);
        let user = Some(UnixUser { uid: 1001, name: "ann".to_owned() });
        for _ in 0..2 {
            let load = UnixUserLoad { user: user.clone(), amounts: Some(Amounts::REQUEST.times(5)) };
            meter.count_unix_users(key(1), vec![load]);
            clock.sleep(Duration::from_secs(1)).await;
        }
        let reading = meter.read();
        assert_eq!(reading.unix_users[0].amounts, Some(Amounts::REQUEST.times(2 * RATE_SCALE)));
        assert!(reading.total == Some(Amounts::default()) && reading.users.is_empty());
        clock.sleep(WINDOW).await;
        assert!(meter.read().unix_users.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn locked_stripe_delays_no_count_and_loses_none() {
        let meter = meter(&Clock::real());
        meter.count(key(1), Amounts::REQUEST.times(5));
        let held = meter.0.stripes[0].lock();
        meter.count(key(1), Amounts::REQUEST.times(10));
        drop(held);
        assert_eq!(meter.read().users[0].amounts, Some(Amounts::REQUEST.times(3 * RATE_SCALE)));
    }

    #[tokio::test(start_paused = true)]
    async fn flood_of_keys_takes_bounded_memory_and_keeps_the_total() {
        let meter = meter(&Clock::real());
        (0..20_000).for_each(|number| meter.count(key(number), Amounts::REQUEST));
        let before = allocated();
        (20_000..40_000).for_each(|number| meter.count(key(number), Amounts::REQUEST));
        // A hash table may double once, depending on its random seed, to make room for its tombstones.
        assert!(allocated() - before < 1 << 20, "{} bytes", allocated() - before);
        assert_eq!(request_rate(&meter), 40_000 / WINDOW_SECONDS);
        assert!(meter.read().clients.len() <= KEYS_MAX);
    }

    #[test]
    #[ignore = "a measurement; run it with --nocapture"]
    fn nanoseconds_of_counting_per_request() {
        const REQUESTS: u32 = 1_000_000;
        let clock = Clock::real();
        for users in [10, REQUESTS] {
            let meter = meter(&clock);
            let begun = clock.now();
            for number in 0..REQUESTS {
                let key = key((number % users).into()).with_bucket(std::hint::black_box("/project/data/file"));
                meter.count(key, Amounts { requests: 1, read_bytes: 4096, written_bytes: 100 });
            }
            println!("{users} users: {} ns per request", (clock.now().since(begun) / REQUESTS).as_nanos());
        }
    }
}
