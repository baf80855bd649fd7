//! The clock interface, and cluster time.
//!
//! Invariant (P7): no decision depends on a wall clock. Durations are measured on a monotonic clock. Deadlines that
//! several processes must agree on use [`ClusterTime`]. Wall time is only for people, in listings, logs and
//! certificates.

use std::future::Future;
use std::ops::Add;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use time::OffsetDateTime;

/// A point on one process's monotonic clock. Not comparable between processes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Instant(Duration);

impl Instant {
    /// The instant at which the clock has run for `elapsed`.
    pub const fn new(elapsed: Duration) -> Self {
        Self(elapsed)
    }

    /// The time since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, span: Duration) -> Instant {
        Instant(self.0.saturating_add(span))
    }
}

/// A group's replicated time in milliseconds. The leader advances this counter according to its monotonic clock. The
/// counter stands still while there is no leader. Never compare the times of two groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct ClusterTime(u64);

impl ClusterTime {
    /// The time `millis` milliseconds after the group was founded.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the group was founded.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// The time since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: ClusterTime) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for ClusterTime {
    type Output = ClusterTime;
    fn add(self, span: Duration) -> ClusterTime {
        ClusterTime(self.0.saturating_add(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// Milliseconds since 1970 by the wall clock. For display only: no decision compares it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct WallTime(u64);

impl WallTime {
    /// The time `millis` milliseconds after 1970-01-01 00:00 UTC.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since 1970-01-01 00:00 UTC.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// For example `2026-01-02T03:04:05.678Z`.
    pub fn to_rfc3339(self) -> String {
        let at = OffsetDateTime::from_unix_timestamp((self.0 / 1000).cast_signed());
        let at = at.unwrap_or(OffsetDateTime::UNIX_EPOCH);
        format!("{}T{:02}:{:02}:{:02}.{:03}Z", at.date(), at.hour(), at.minute(), at.second(), self.0 % 1000)
    }
}

/// A running sleep.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Where time comes from. Implementations: the machine's clocks, and [`ManualTime`] for tests.
trait TimeProvider: Send + Sync {
    /// The monotonic clock; never goes back.
    fn now(&self) -> Instant;
    /// The wall clock; may jump either way.
    fn wall(&self) -> WallTime;
    /// Resolves once the monotonic clock has advanced by `span`.
    fn sleep(&self, span: Duration) -> Sleep;
}

/// A cloneable handle to a source of time.
#[derive(Clone)]
pub struct Clock(Arc<dyn TimeProvider>);

impl Clock {
    /// The machine's clocks, through tokio.
    pub fn real() -> Self {
        #[allow(clippy::disallowed_methods, reason = "this is the clock")]
        let start = tokio::time::Instant::now();
        Self(Arc::new(RealTime { start }))
    }

    /// The current moment.
    pub fn now(&self) -> Instant {
        self.0.now()
    }

    /// The wall clock, for people.
    pub fn wall(&self) -> WallTime {
        self.0.wall()
    }

    /// Waits for `span`.
    pub async fn sleep(&self, span: Duration) {
        self.0.sleep(span).await;
    }

    /// How long a loop with this `period` should wait. For periods up to 1 s, the wait ends at the next multiple of
    /// `period`. For longer periods, it ends at the last whole second within the period. The loops of a process then
    /// wake together (timer coalescing), which matters because wake-ups are most of an idle process's CPU use.
    pub fn until_tick(&self, period: Duration) -> Duration {
        let grid = period.min(Duration::from_secs(1)).as_nanos().max(1);
        let beyond = (self.now() + period).0.as_nanos() % grid;
        period.saturating_sub(Duration::from_nanos_u128(beyond))
    }

    /// Sleeps for the duration that [`Clock::until_tick`] returns.
    pub async fn tick(&self, period: Duration) {
        self.sleep(self.until_tick(period)).await;
    }

    /// Runs `work` for at most `span`. Drops it and returns `None` when the time is up.
    pub async fn timeout<F: Future>(&self, span: Duration, work: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.sleep(span) => None,
        }
    }
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Clock({:?})", self.now())
    }
}

struct RealTime {
    start: tokio::time::Instant,
}

#[allow(clippy::disallowed_methods, reason = "this is the clock")]
impl TimeProvider for RealTime {
    fn now(&self) -> Instant {
        Instant(tokio::time::Instant::now().duration_since(self.start))
    }

    fn wall(&self) -> WallTime {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    fn sleep(&self, span: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(span))
    }
}

/// Time that moves only when a test calls [`ManualTime::advance`].
#[derive(Clone, Default)]
pub struct ManualTime(Arc<Mutex<ManualState>>);

#[derive(Default)]
struct ManualState {
    now: Duration,
    sleepers: Vec<(Duration, tokio::sync::oneshot::Sender<()>)>,
}

impl ManualTime {
    /// A clock that reads this time.
    pub fn clock(&self) -> Clock {
        Clock(Arc::new(self.clone()))
    }

    /// Moves time forward and wakes every sleeper that is due.
    pub fn advance(&self, span: Duration) {
        let mut state = self.0.lock();
        state.now += span;
        let now = state.now;
        let (due, waiting) = state.sleepers.drain(..).partition(|(until, _)| *until <= now);
        state.sleepers = waiting;
        let due: Vec<_> = due;
        drop(state);
        for (_, wake) in due {
            // The sleeper may have been dropped.
            let _ = wake.send(());
        }
    }
}

impl TimeProvider for ManualTime {
    fn now(&self) -> Instant {
        Instant(self.0.lock().now)
    }

    fn wall(&self) -> WallTime {
        WallTime(self.0.lock().now.as_millis() as u64)
    }

    fn sleep(&self, span: Duration) -> Sleep {
        let (wake, woken) = tokio::sync::oneshot::channel();
        let mut state = self.0.lock();
        let until = state.now + span;
        state.sleepers.push((until, wake));
        Box::pin(async move {
            let _ = woken.await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task;

    #[test]
    fn loops_wake_together_and_never_late() {
        let time = ManualTime::default();
        time.advance(Duration::from_millis(1430));
        for (period, wait) in [(0, 0), (10, 10), (200, 170), (500, 70), (1000, 570), (5000, 4570)] {
            assert_eq!(time.clock().until_tick(Duration::from_millis(period)), Duration::from_millis(wait));
        }
    }

    #[tokio::test]
    async fn advancing_manual_time_fires_due_timers() {
        let time = ManualTime::default();
        let clock = time.clock();
        let sleeper = task::spawn({
            let clock = clock.clone();
            async move { clock.timeout(Duration::from_secs(5), std::future::pending::<()>()).await }
        });
        tokio::task::yield_now().await;
        time.advance(Duration::from_secs(6));
        assert!(sleeper.await.is_ok_and(|outcome| outcome.is_none()));
        assert_eq!(clock.now().since(Instant::default()), Duration::from_secs(6));
    }

    #[test]
    fn wall_time_is_written_in_utc_with_milliseconds() {
        assert_eq!(WallTime::from_millis(1_767_323_045_008).to_rfc3339(), "2026-01-02T03:04:05.008Z");
    }

    #[test]
    fn cluster_time_saturates() {
        let late = ClusterTime::from_millis(u64::MAX) + Duration::from_secs(1);
        assert_eq!(late.as_millis(), u64::MAX);
        assert_eq!(ClusterTime::default().since(late), Duration::ZERO);
    }
}
