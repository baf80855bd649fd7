//! Decides when to restart a process that exited: at once, or after a pause if it keeps failing.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Instant;

/// After this many restarts within [`RESTARTS_WINDOW`], a process is restarted only once per window.
const RESTARTS_MAX: usize = 5;
/// The window in which restarts are counted, and the delay before a crash-looping process is restarted.
pub(super) const RESTARTS_WINDOW: Duration = Duration::from_secs(60);

/// Tracks restarts for each process separately, so that a crash-looping process does not delay the others.
#[derive(Debug, Default)]
pub(crate) struct Restarts(BTreeMap<String, Record>);

#[derive(Debug, Default)]
struct Record {
    /// The restarts within the window.
    at: Vec<Instant>,
    /// When to restart the process; `None` while it runs.
    due: Option<Instant>,
}

impl Restarts {
    /// Records that the process `name` ended at `now`. Returns whether it is restarted at once.
    pub(crate) fn record_exit(&mut self, name: &str, now: Instant) -> bool {
        let record = self.0.entry(name.to_owned()).or_default();
        record.at.retain(|at| now.since(*at) < RESTARTS_WINDOW);
        let lasts = record.at.len() < RESTARTS_MAX;
        record.due = Some(if lasts { now } else { now + RESTARTS_WINDOW });
        lasts
    }

    /// Records that the process `name` could not be started at `now`; the next try is one window later.
    pub(crate) fn record_start_failure(&mut self, name: String, now: Instant) {
        self.0.entry(name).or_default().due = Some(now + RESTARTS_WINDOW);
    }

    /// Cancels all delays: every stopped process is due now.
    pub(super) fn cancel_delays(&mut self) {
        for record in self.0.values_mut().filter(|record| record.due.is_some()) {
            record.due = Some(Instant::default());
        }
    }

    /// Whether the process `name` is due at `now`. If so, this records a restart.
    pub(crate) fn take_due(&mut self, name: &str, now: Instant) -> bool {
        let Some(record) = self.0.get_mut(name) else {
            return false;
        };
        if record.due.is_none_or(|due| due > now) {
            return false;
        }
        record.due = None;
        record.at.push(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_keeps_failing_is_restarted_after_a_pause() {
        let mut restarts = Restarts::default();
        let at = |millis| Instant::default() + Duration::from_millis(millis);
        assert!(!restarts.take_due("a", at(0)));
        for time in 0..RESTARTS_MAX as u64 {
            assert!(restarts.record_exit("a", at(time)));
            assert!(restarts.take_due("a", at(time)) && !restarts.take_due("a", at(time)));
        }
        assert!(!restarts.record_exit("a", at(10)));
        assert!(!restarts.take_due("a", at(1_000)));
        assert!(restarts.record_exit("b", at(1_000)) && restarts.take_due("b", at(1_000)));
        restarts.cancel_delays();
        assert!(restarts.take_due("a", at(1_000)) && !restarts.take_due("b", at(1_000)));
        // A process that could not be started is tried again later: the cause may be gone.
        restarts.record_start_failure("a".to_owned(), at(1_000));
        assert!(!restarts.take_due("a", at(60_000)) && restarts.take_due("a", at(61_000)));
    }
}
