//! The room that a change of a name holds while it is being made, and the last refusal by a quota.

use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::mounts::QUOTA_REFUSAL_BYTES_MAX;

use super::Context;
use crate::report::printable;
use crate::state::State;
use crate::state::budgets::Charge;

/// How long the status shows a refusal.
const SHOWN_PERIOD: Duration = Duration::from_secs(600);
/// Programs repeat refused calls, so the log gets at most one refusal per this period.
const LOG_PERIOD: Duration = Duration::from_secs(1);

/// Must not be dropped while the state is locked.
pub(crate) struct Reservation {
    context: Arc<Context>,
    charges: Vec<Charge>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.context.state().budgets.release(&self.charges);
    }
}

impl Context {
    /// Makes every answer about the quotas count `charges`, until the result is dropped.
    pub(crate) fn reserve(self: &Arc<Self>, state: &mut State, charges: Vec<Charge>) -> Option<Reservation> {
        state.budgets.reserve(&charges);
        (!charges.is_empty()).then(|| Reservation { context: Arc::clone(self), charges })
    }
}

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
