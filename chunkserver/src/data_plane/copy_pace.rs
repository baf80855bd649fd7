//! Throttles repair and scrubbing under client load.
//!
//! While clients read or write on this node, only one copy per disk runs at a time. After each step it pauses for a
//! multiple of the step's duration. Reads that serve another node's copy, and the scrubber's reads, pause in the same
//! way but are not limited to one per disk. Without client load, copies run at full speed.
//!
//! The pauses grow with client latency. Copy frames wait in the same queues as client frames (CPU, network, disk). The
//! delay that clients see can therefore be estimated by dividing the recent frame time by the fastest frame time (as in
//! LEDBAT, RFC 6817).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::DiskId;
use common::time::{Clock, Instant};
use parking_lot::Mutex;

/// How long a copy pauses, as a multiple of the time that it worked.
const PAUSE_SHARE: u32 = 6;
/// Limit on the factor by which rising latency lengthens the pauses, so that copies progress under any load.
const BACK_OFF_MAX: f64 = 3.0;
/// Limit on one pause, so that the node at the other end of the copy does not time out.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Limit on the wait for a turn, because the running copy may be stuck on a hung disk.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);
/// The window over which client load is measured.
const WINDOW: Duration = Duration::from_millis(500);
/// Clients count as active once they transfer this many blocks within [`WINDOW`].
const BLOCKS_MIN: u64 = 4;

#[derive(Debug, Default)]
pub(crate) struct CopyPace {
    /// Guards the list of disks.
    disks: Mutex<BTreeMap<DiskId, Arc<DiskPace>>>,
    /// Guards the record of recent client activity.
    users: Mutex<UserActivity>,
}

/// The kind of work in one step of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Work {
    /// Receives and writes one full frame. Only these steps are comparable, so only they are used to measure latency.
    FullFrame,
    Other,
}

#[derive(Debug, Default)]
struct DiskPace {
    /// Held by the one copy that may run while users are active.
    turn: tokio::sync::Mutex<()>,
    /// Guards the measured durations of full-frame steps.
    frames: Mutex<Option<FrameTimes>>,
}

#[derive(Clone, Copy, Debug)]
struct FrameTimes {
    fastest: Duration,
    /// A moving average.
    recent: Duration,
}

impl DiskPace {
    /// Records a step, and returns the factor by which the following pause is lengthened.
    fn back_off(&self, work: Work, took: Duration) -> f64 {
        let mut frames = self.frames.lock();
        if work == Work::FullFrame {
            let before = frames.unwrap_or(FrameTimes { fastest: took, recent: took });
            *frames = Some(FrameTimes { fastest: before.fastest.min(took), recent: (before.recent * 7 + took) / 8 });
        }
        let frames = frames.filter(|frames| !frames.fastest.is_zero());
        frames.map_or(1.0, |frames| frames.recent.div_duration_f64(frames.fastest).min(BACK_OFF_MAX))
    }
}

#[derive(Debug, Default)]
struct UserActivity {
    since: Instant,
    /// Blocks transferred in the current window.
    blocks: u64,
    /// Whether users were active in the previous window.
    were_active: bool,
}

impl UserActivity {
    fn advance_window(&mut self, now: Instant) {
        let passed = now.since(self.since);
        if passed >= WINDOW {
            let were_active = self.blocks >= BLOCKS_MIN && passed < WINDOW * 2;
            *self = Self { since: now, blocks: 0, were_active };
        }
    }
}

impl CopyPace {
    /// Counts a block received from or sent to a user.
    pub(crate) fn record_user_block(&self, now: Instant) {
        let mut users = self.users.lock();
        users.advance_window(now);
        users.blocks += 1;
    }

    pub(crate) fn are_users_active(&self, now: Instant) -> bool {
        let mut users = self.users.lock();
        users.advance_window(now);
        users.were_active || users.blocks >= BLOCKS_MIN
    }

    /// Runs one step of a copy to `disk`, then pauses if users are active.
    pub(crate) async fn step<T>(&self, clock: &Clock, disk: DiskId, kind: Work, work: impl Future<Output = T>) -> T {
        if !self.are_users_active(clock.now()) {
            return work.await;
        }
        let disk = Arc::clone(self.disks.lock().entry(disk).or_default());
        let _turn = clock.timeout(TURN_WAIT_MAX, disk.turn.lock()).await;
        self.run_paced(clock, work, |took| disk.back_off(kind, took)).await
    }

    /// Like [`CopyPace::step`], for work that only reads from one disk. It does not wait for a turn.
    pub(crate) async fn read_step<T>(&self, clock: &Clock, work: impl Future<Output = T>) -> T {
        self.run_paced(clock, work, |_| 1.0).await
    }

    async fn run_paced<T>(
        &self,
        clock: &Clock,
        work: impl Future<Output = T>,
        back_off: impl Fn(Duration) -> f64,
    ) -> T {
        let begun = clock.now();
        let outcome = work.await;
        let now = clock.now();
        if self.are_users_active(now) {
            let took = now.since(begun);
            clock.sleep((took * PAUSE_SHARE).mul_f64(back_off(took)).min(PAUSE_MAX)).await;
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use common::time::ManualTime;
    use futures::poll;

    use super::*;

    const DISK: DiskId = DiskId::new([1; 16]);
    const STEP: Duration = Duration::from_millis(10);

    #[tokio::test]
    async fn hung_copy_blocks_others_only_until_the_turn_times_out() {
        let (time, pace) = (ManualTime::default(), CopyPace::default());
        let clock = time.clock();
        (0..BLOCKS_MIN).for_each(|_| pace.record_user_block(clock.now()));
        let mut hanging = pin!(pace.step(&clock, DISK, Work::Other, std::future::pending::<()>()));
        let mut other = pin!(pace.step(&clock, DISK, Work::Other, std::future::ready(())));
        assert!(poll!(&mut hanging).is_pending() && poll!(&mut other).is_pending());
        let mut elsewhere = pin!(pace.step(&clock, DiskId::new([2; 16]), Work::Other, std::future::ready(())));
        assert!(poll!(&mut elsewhere).is_pending(), "it pauses");
        time.advance(STEP);
        assert!(poll!(&mut elsewhere).is_ready(), "each disk is throttled separately");
        time.advance(TURN_WAIT_MAX);
        assert!(poll!(&mut other).is_ready());
    }

    #[tokio::test]
    async fn copies_pause_while_users_are_active_and_only_then() {
        let (time, pace) = (ManualTime::default(), CopyPace::default());
        let clock = time.clock();
        time.advance(WINDOW);
        let mut alone = pin!(pace.step(&clock, DISK, Work::Other, clock.sleep(STEP)));
        assert!(poll!(&mut alone).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut alone).is_ready());

        (0..BLOCKS_MIN).for_each(|_| pace.record_user_block(clock.now()));
        let mut first = pin!(pace.step(&clock, DISK, Work::Other, clock.sleep(STEP)));
        let mut second = pin!(pace.step(&clock, DISK, Work::Other, clock.sleep(STEP)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut first).is_pending(), "it pauses");
        time.advance(STEP * PAUSE_SHARE);
        assert!(poll!(&mut first).is_ready() && poll!(&mut second).is_pending(), "steps run one at a time");
        time.advance(STEP);
        assert!(poll!(&mut second).is_pending());
        time.advance(STEP * PAUSE_SHARE);
        assert!(poll!(&mut second).is_ready());

        time.advance(WINDOW * 2);
        let mut later = pin!(pace.step(&clock, DISK, Work::Other, clock.sleep(STEP)));
        assert!(poll!(&mut later).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut later).is_ready(), "no throttling without client load");
    }

    #[test]
    fn pauses_grow_with_the_latency_and_shrink_with_it() {
        let disk = DiskPace::default();
        let after = |took| (0..100).map(|_| disk.back_off(Work::FullFrame, took)).last().unwrap().round();
        assert_eq!([STEP, STEP * 2, STEP * 100, STEP].map(after), [1.0, 2.0, BACK_OFF_MAX, 1.0]);
        assert_eq!(disk.back_off(Work::Other, STEP * 100).round(), 1.0, "other steps do not measure latency");
    }
}
