//! Reports why a transfer or a call is waiting.
//!
//! Short waits are normal, and many chunks wait for the same reason. Reports are therefore delayed and rate-limited.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;

/// Shorter waits are not reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// The shortest time between two reports of one client.
const REPORT_PERIOD: Duration = Duration::from_secs(10);

type Listener = Arc<dyn Fn(&str) + Send + Sync>;

pub(crate) struct WaitReporter {
    clock: Clock,
    listener: Mutex<Option<Listener>>,
    reported: Mutex<Option<Instant>>,
}

impl WaitReporter {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, listener: Mutex::default(), reported: Mutex::default() }
    }

    pub(crate) fn set_listener(&self, listener: Listener) {
        *self.listener.lock() = Some(listener);
    }

    /// Reports that `action` has made no progress since `since`, because of `reason`.
    pub(crate) fn report(&self, since: Instant, action: &str, reason: &dyn Display) {
        let now = self.clock.now();
        let mut reported = self.reported.lock();
        if now.since(since) < REPORT_AFTER || reported.is_some_and(|last| now.since(last) < REPORT_PERIOD) {
            return;
        }
        *reported = Some(now);
        drop(reported);
        let (text, listener) = (format!("waiting to {action}: {reason}"), self.listener.lock().clone());
        match listener {
            Some(listener) => listener(&text),
            None => tracing::info!("{text}"),
        }
    }
}
