//! Retry schedules: exponential backoff with jitter, within a budget of tries.

use std::time::Duration;

use crate::random::Random;

/// A backoff schedule. Each wait is a random 50-100 % of an interval that doubles up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The first interval.
    pub first: Duration,
    /// The longest interval.
    pub longest: Duration,
    /// The maximum number of tries, the first included.
    pub tries_max: u32,
}

impl Schedule {
    /// Begins the schedule.
    pub fn start(self) -> Backoff {
        Backoff { schedule: self, tries: 1, span: self.first }
    }
}

/// The progress of one operation through its schedule.
#[derive(Clone, Debug)]
pub struct Backoff {
    schedule: Schedule,
    tries: u32,
    span: Duration,
}

impl Backoff {
    /// Returns the wait before the next try, or `None` if no tries are left. The wait is at least `floor`, which is the
    /// delay that a busy peer asked for.
    pub fn next(&mut self, random: &Random, floor: Duration) -> Option<Duration> {
        if self.tries >= self.schedule.tries_max {
            return None;
        }
        self.tries += 1;
        let wait = self.span.mul_f64(0.5 + random.unit() / 2.0);
        self.span = (self.span * 2).min(self.schedule.longest);
        Some(wait.max(floor))
    }

    /// Restarts the budget and the backoff. Call it after progress.
    pub fn reset(&mut self) {
        *self = self.schedule.start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_its_cap_and_stops_at_the_retry_limit() {
        let random = Random::seeded(3);
        let schedule = Schedule { first: Duration::from_millis(10), longest: Duration::from_millis(40), tries_max: 5 };
        let mut backoff = schedule.start();
        let waits: Vec<_> = std::iter::from_fn(|| backoff.next(&random, Duration::ZERO)).collect();
        assert_eq!(waits.len(), 4);
        for (wait, span) in waits.iter().zip([10, 20, 40, 40]) {
            let span = Duration::from_millis(span);
            assert!(*wait >= span / 2 && *wait <= span, "{wait:?} for {span:?}");
        }
    }
}
