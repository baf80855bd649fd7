//! The open files that this mount has removed or replaced. No write purges their versions from the trash until the
//! mount reports that they are closed (P6). A removal is identified by the time of its change.

use std::time::Duration;

use common::time::{Clock, Instant};
use proto::mounts::CLOSED_REMOVALS_MAX;
use tokio::sync::watch;

use crate::state::file::File;

/// How long after a `close` writes wait for its report.
const REPORT_WAIT: Duration = Duration::from_secs(2);
/// Further removals are not reported, so their versions stay until their period or the mount ends.
const UNREPORTED_MAX: usize = 100 * CLOSED_REMOVALS_MAX;

/// The removals whose files are closed, until the supernodes know that.
pub(crate) struct ClosedRemovals {
    clock: Clock,
    unreported: watch::Sender<Unreported>,
}

#[derive(Default)]
struct Unreported {
    times: Vec<i64>,
    last_closed: Instant,
}

impl ClosedRemovals {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, unreported: watch::Sender::default() }
    }

    /// Queues the report of the removals of `file`, unless a program still has it open.
    pub(crate) fn add_if_closed(&self, file: &mut File) {
        if file.users > 0 || file.removals.times.is_empty() {
            return;
        }
        let times = std::mem::take(&mut file.removals.times);
        self.unreported.send_modify(|closed| {
            closed.times.extend(times.into_iter().take(UNREPORTED_MAX - closed.times.len()));
            closed.last_closed = self.clock.now();
        });
    }

    /// Waits for removals to report. They stay queued until [`ClosedRemovals::confirm`].
    pub(crate) async fn next_report(&self) -> Vec<i64> {
        let mut queue = self.unreported.subscribe();
        let closed = queue.wait_for(|closed| !closed.times.is_empty()).await;
        closed.map(|closed| closed.times.iter().take(CLOSED_REMOVALS_MAX).copied().collect()).unwrap_or_default()
    }

    pub(crate) fn confirm(&self, count: usize) {
        self.unreported.send_modify(|closed| drop(closed.times.drain(..count)));
    }

    /// Lets a write use the room of a removed file that its program has just closed.
    pub(crate) async fn wait_until_reported(&self) {
        let wait = match &*self.unreported.borrow() {
            closed if closed.times.is_empty() => return,
            closed => REPORT_WAIT.saturating_sub(self.clock.now().since(closed.last_closed)),
        };
        let mut queue = self.unreported.subscribe();
        let reported = async { drop(queue.wait_for(|closed| closed.times.is_empty()).await) };
        self.clock.timeout(wait, reported).await;
    }
}
