//! Waits for busy nodes, with a limit separate from the retry budget.
//!
//! Invariant: a busy answer never counts as a failed attempt. The client retries with backoff and jitter until
//! [`crate::Limits::busy_wait_max`] has passed without progress.

use std::time::Duration;

use common::error::Kind;
use common::retry::{Backoff, Schedule};
use common::time::Instant;
use proto::bulk::error::Error as DataError;
use proto::bulk::grant;

use crate::settings::Settings;

const WAITS: Schedule =
    Schedule { first: Duration::from_millis(50), longest: Duration::from_secs(2), tries_max: u32::MAX };

/// Whether the node is healthy but asks for a retry: it is busy, or it does not yet have the key that authenticates the
/// chunk grant. Such a node is not avoided.
///
/// The client also retries if a node refuses a grant because the login was revoked. Once the cluster learns of the
/// revocation, the client's request for a new grant fails, and that error reports the revocation.
pub(crate) fn is_busy(error: &DataError) -> bool {
    let (kind, code) = match error {
        DataError::NoneFree { .. } => return true,
        DataError::Failed(failure) => (failure.kind, &failure.code),
        DataError::Refused { goodbye, .. } => (goodbye.kind, &goodbye.code),
        _ => return false,
    };
    let passing = [grant::Error::UnknownKey, grant::Error::Revoked];
    kind == Kind::Busy || passing.iter().any(|error| error.code() == *code)
}

pub(crate) struct BusyBackoff {
    backoff: Backoff,
    since: Option<Instant>,
}

impl BusyBackoff {
    pub(crate) fn new() -> Self {
        Self { backoff: WAITS.start(), since: None }
    }

    /// Resets the time limit and the backoff after progress.
    pub(crate) fn record_progress(&mut self) {
        *self = Self::new();
    }

    /// Returns the next delay, which is at least `floor`. Returns `None` once the time limit is reached.
    pub(crate) fn next_delay(&mut self, settings: &Settings, floor: Duration) -> Option<Duration> {
        let now = settings.seams.clock.now();
        let since = *self.since.get_or_insert(now);
        if now.since(since) >= settings.limits.busy_wait_max {
            return None;
        }
        let wait = self.backoff.next(&settings.seams.random, Duration::ZERO)?;
        // The node's `retry_after` is a lower bound. Jitter is added to it, so that the delayed callers do not all
        // retry at the same time.
        Some(floor + wait)
    }
}
