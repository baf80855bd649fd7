//! Has copies between nodes, and the verification of disks, give way to users.
//!
//! While users read or write at this node, one copy to each disk works at a time, and after each step it pauses for a multiple of the
//! time that the step took. So does each read of a copy from it, and each record that the scrubber verifies, on their own. So copies take
//! a small share of the time of each disk, and continue whatever the load is. Steps that take longer, because users keep the hardware
//! busy, are followed by longer pauses. Without users, copies are as fast as they can be.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::DiskId;
use common::time::{Clock, Instant};
use parking_lot::Mutex;

/// How long a copy pauses, as a multiple of the time that it worked.
const PAUSE_SHARE: u32 = 6;
/// Limit on one pause: the other end of a copy expects progress.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Limit on the wait for a turn: the copy that works may wait for a disk that hangs.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);
/// The load is judged by what happened within this time.
const WINDOW: Duration = Duration::from_millis(500);
/// Blocks of users within [`WINDOW`] from which on they count as active.
const BLOCKS_MIN: u64 = 4;

#[derive(Debug, Default)]
pub(crate) struct CopyPace {
    /// Guards the turn of each disk, which the one copy holds that works there while users are active.
    turns: Mutex<BTreeMap<DiskId, Arc<tokio::sync::Mutex<()>>>>,
    /// Guards what users did lately.
    users: Mutex<UserActivity>,
}

#[derive(Debug, Default)]
struct UserActivity {
    since: Instant,
    /// Blocks since then.
    blocks: u64,
    /// Whether users were active in the window before.
    were_active: bool,
}

impl UserActivity {
    fn follow(&mut self, now: Instant) {
        let passed = now.since(self.since);
        if passed >= WINDOW {
            let were_active = self.blocks >= BLOCKS_MIN && passed < WINDOW * 2;
            *self = Self { since: now, blocks: 0, were_active };
        }
    }
}

impl CopyPace {
    /// Counts a block that a user has sent or is sent.
    pub(crate) fn record_block_of_user(&self, now: Instant) {
        let mut users = self.users.lock();
        users.follow(now);
        users.blocks += 1;
    }

    fn are_users_active(&self, now: Instant) -> bool {
        let mut users = self.users.lock();
        users.follow(now);
        users.were_active || users.blocks >= BLOCKS_MIN
    }

    /// Runs one step of a copy to `disk`, then pauses if users are active.
    pub(crate) async fn step<T>(&self, clock: &Clock, disk: DiskId, work: impl Future<Output = T>) -> T {
        if !self.are_users_active(clock.now()) {
            return work.await;
        }
        let turn = Arc::clone(self.turns.lock().entry(disk).or_default());
        let _turn = clock.timeout(TURN_WAIT_MAX, turn.lock()).await;
        self.step_of_disk(clock, work).await
    }

    /// Like [`CopyPace::step`], for work that only reads from one disk: it waits for no turn.
    pub(crate) async fn step_of_disk<T>(&self, clock: &Clock, work: impl Future<Output = T>) -> T {
        let begun = clock.now();
        let outcome = work.await;
        let now = clock.now();
        if self.are_users_active(now) {
            clock.sleep((now.since(begun) * PAUSE_SHARE).min(PAUSE_MAX)).await;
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
    async fn a_copy_that_hangs_keeps_no_other_waiting_for_ever() {
        let (time, pace) = (ManualTime::default(), CopyPace::default());
        let clock = time.clock();
        (0..BLOCKS_MIN).for_each(|_| pace.record_block_of_user(clock.now()));
        let mut hanging = pin!(pace.step(&clock, DISK, std::future::pending::<()>()));
        let mut other = pin!(pace.step(&clock, DISK, std::future::ready(())));
        assert!(poll!(&mut hanging).is_pending() && poll!(&mut other).is_pending());
        let mut elsewhere = pin!(pace.step(&clock, DiskId::new([2; 16]), std::future::ready(())));
        assert!(poll!(&mut elsewhere).is_pending(), "it pauses");
        time.advance(STEP);
        assert!(poll!(&mut elsewhere).is_ready(), "another disk has its own turn");
        time.advance(TURN_WAIT_MAX);
        assert!(poll!(&mut other).is_ready());
    }

    #[tokio::test]
    async fn copies_pause_while_users_are_active_and_only_then() {
        let (time, pace) = (ManualTime::default(), CopyPace::default());
        let clock = time.clock();
        time.advance(WINDOW);
        let mut alone = pin!(pace.step(&clock, DISK, clock.sleep(STEP)));
        assert!(poll!(&mut alone).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut alone).is_ready());

        (0..BLOCKS_MIN).for_each(|_| pace.record_block_of_user(clock.now()));
        let mut first = pin!(pace.step(&clock, DISK, clock.sleep(STEP)));
        let mut second = pin!(pace.step(&clock, DISK, clock.sleep(STEP)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut first).is_pending(), "it pauses");
        time.advance(STEP * PAUSE_SHARE);
        assert!(poll!(&mut first).is_ready() && poll!(&mut second).is_pending(), "one at a time");
        time.advance(STEP);
        assert!(poll!(&mut second).is_pending());
        time.advance(STEP * PAUSE_SHARE);
        assert!(poll!(&mut second).is_ready());

        time.advance(WINDOW * 2);
        let mut later = pin!(pace.step(&clock, DISK, clock.sleep(STEP)));
        assert!(poll!(&mut later).is_pending());
        time.advance(STEP);
        assert!(poll!(&mut later).is_ready(), "users have gone");
    }
}
