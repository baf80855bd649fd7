//! Remembers the last refusal by a quota.

use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::mounts::QUOTA_REFUSAL_BYTES_MAX;

use crate::report::printable;

/// How long the status shows a refusal.
const SHOWN_PERIOD: Duration = Duration::from_secs(600);
/// Programs repeat refused calls, so the log gets at most one refusal per this period.
const LOG_PERIOD: Duration = Duration::from_secs(1);

/// The last refusal by a quota, for the log and the status.
pub(crate) struct LastRefusal {
    clock: Clock,
    last: Mutex<Option<Refusal>>,
}

struct Refusal {
    message: String,
    made_at: Instant,
    logged_at: Instant,
}

impl LastRefusal {
    pub(super) const fn new(clock: Clock) -> Self {
        Self { clock, last: Mutex::new(None) }
    }

    /// Returns whether the refusal is due for the log.
    pub(crate) fn record(&self, message: &str) -> bool {
        let now = self.clock.now();
        let last = &mut *self.last.lock();
        let recent = last.as_ref().map(|it| it.logged_at).filter(|logged_at| now.since(*logged_at) < LOG_PERIOD);
        let mut message = printable(message);
        message.truncate(message.floor_char_boundary(QUOTA_REFUSAL_BYTES_MAX));
        *last = Some(Refusal { message, made_at: now, logged_at: recent.unwrap_or(now) });
        recent.is_none()
    }

    /// Empty unless a quota has refused a change recently.
    pub(crate) fn describe(&self) -> String {
        let last = self.last.lock();
        let recent = last.as_ref().filter(|it| self.clock.now().since(it.made_at) < SHOWN_PERIOD);
        recent.map(|it| it.message.clone()).unwrap_or_default()
    }
}
