//! Waits for conditions, never for a fixed time.

use std::time::{Duration, Instant};

/// The default timeout of a condition. It is generous, because it detects hangs and does not measure speed.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Polls `condition` until it returns a value.
///
/// # Panics
/// The condition returned no value within a minute. The message contains `what`.
#[track_caller]
pub fn until<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    within(PATIENCE, what, condition)
}

/// Like [`until`], with another timeout.
///
/// # Panics
/// The condition returned no value within the timeout.
#[allow(clippy::disallowed_methods, reason = "a test watches real processes by the real clock")]
#[track_caller]
pub fn within<T>(patience: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(start.elapsed() < patience, "gave up after {patience:?} waiting for {what}");
        std::thread::sleep(POLL);
    }
}
