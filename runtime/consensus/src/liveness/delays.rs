//! Measures how long probes and writes take.

use std::collections::VecDeque;
use std::time::Duration;

use common::time::Instant;

/// How long a measurement counts.
pub(super) const WINDOW: Duration = Duration::from_secs(20);

/// The durations of consecutive operations within [`WINDOW`].
#[derive(Default)]
pub(crate) struct RecentDelays(VecDeque<(Instant, Duration)>);

impl RecentDelays {
    pub(crate) fn record(&mut self, delay: Duration, now: Instant) {
        self.0.retain(|(at, _)| now.since(*at) < WINDOW);
        self.0.push_back((now, delay));
    }

    /// The second longest duration. One long operation is an incident, which must not slow the next failover.
    pub(crate) fn typical_peak(&self, now: Instant) -> Duration {
        let recent = self.0.iter().filter(|(at, _)| now.since(*at) < WINDOW);
        let mut delays: Vec<Duration> = recent.map(|(_, delay)| *delay).collect();
        delays.sort_unstable();
        delays.into_iter().nth_back(1).unwrap_or_default()
    }
}

/// Times the work of another thread by sampling, which adds nothing to the path of a write.
#[derive(Default)]
pub(crate) struct StallTimer {
    pending: Option<PendingWork>,
    pub(crate) completed: RecentDelays,
}

struct PendingWork {
    number: u64,
    waited: Duration,
}

impl StallTimer {
    /// Takes a sample, `step` after the previous one. `work` identifies the unfinished work, if there is any. Returns
    /// how long that work has been waiting at least.
    pub(crate) fn sample(&mut self, work: Option<u64>, step: Duration, now: Instant) -> Duration {
        match &mut self.pending {
            Some(pending) if Some(pending.number) == work => {
                pending.waited += step;
                return pending.waited;
            }
            Some(ended) if !ended.waited.is_zero() => self.completed.record(ended.waited + step, now),
            _ => {}
        }
        self.pending = work.map(|number| PendingWork { number, waited: Duration::ZERO });
        Duration::ZERO
    }
}
