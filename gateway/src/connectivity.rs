//! Whether the gateway is cut off from the supernodes, and the effect of that on uploads.
//!
//! A gateway that reaches a majority of the supernodes is not cut off, even if they have no leader or are overloaded.
//! The other gateways could do no better, so a load balancer should keep all of them.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use common::time::Instant;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use tokio::sync::Notify;

use crate::problem::Problem;

const CUT_OFF_AFTER: Duration = Duration::from_secs(5);
/// A single check also fails if the gateway itself was paused.
const FAILED_CHECKS_MIN: u32 = 2;
/// Uploads wait as long as those of other clients. Then they fail, so that their senders try another gateway.
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(35);

#[derive(Default)]
pub(crate) struct Connectivity {
    state: Mutex<State>,
    giving_up: Notify,
}

#[derive(Default)]
struct State {
    last_contact: Option<Instant>,
    /// Since `last_contact`.
    failed_checks: u32,
    is_cut_off: bool,
    /// When the latest cut ended.
    reconnected: Option<Instant>,
}

impl Connectivity {
    /// Records that the leader, or a majority of the supernodes, has answered.
    pub(crate) fn record_contact(&self, now: Instant) {
        let mut state = self.state.lock();
        let reconnected = if state.is_cut_off { Some(now) } else { state.reconnected };
        *state = State { last_contact: Some(now), reconnected, ..State::default() };
    }

    pub(crate) fn record_failed_check(&self, now: Instant) {
        let mut state = self.state.lock();
        let silence = now.since(*state.last_contact.get_or_insert(now));
        state.failed_checks = state.failed_checks.saturating_add(1);
        if !state.is_cut_off && state.failed_checks >= FAILED_CHECKS_MIN && silence >= CUT_OFF_AFTER {
            state.is_cut_off = true;
            tracing::warn!("cannot reach a majority of the supernodes: not ready");
        }
        if state.is_cut_off && silence >= UPLOAD_WAIT_MAX {
            self.giving_up.notify_waiters();
        }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.state.lock().is_cut_off
    }

    /// Fails if the gateway was cut off within `span` before `now`. A request body that stalled during that time was
    /// probably stopped by the same fault, and not by its sender.
    pub(crate) fn check_connected_for(&self, span: Duration, now: Instant) -> Result<(), Problem> {
        let state = self.state.lock();
        let was_cut_off = state.is_cut_off || state.reconnected.is_some_and(|at| now.since(at) <= span);
        if was_cut_off { Err(cut_off()) } else { Ok(()) }
    }

    /// Runs the handler of a request. An upload is cancelled, as by a disconnect, once the gateway gives up.
    pub(crate) async fn limit_upload<T>(
        &self,
        method: &Method,
        handler: impl Future<Output = T> + Unpin,
    ) -> Result<T, Problem> {
        let is_upload = matches!(*method, Method::PUT | Method::POST | Method::PATCH);
        tokio::select! {
            biased;
            response = handler => Ok(response),
            () = self.giving_up.notified(), if is_upload => Err(cut_off()),
        }
    }
}

fn cut_off() -> Problem {
    let detail = "the gateway lost its connection to the supernodes; the request may or may not have been applied";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unreachable, detail)
        .hint("try again, through another gateway if there is one")
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn cut_needs_two_failed_checks_and_excuses_only_stalls_that_overlap_it() {
        let connectivity = Connectivity::default();
        connectivity.record_contact(at(0));
        connectivity.record_failed_check(at(60));
        assert!(!connectivity.is_cut_off());
        connectivity.record_failed_check(at(61));
        assert!(connectivity.is_cut_off());
        connectivity.record_contact(at(70));
        connectivity.record_failed_check(at(71));
        connectivity.record_failed_check(at(72));
        assert!(!connectivity.is_cut_off());
        let check = |second| connectivity.check_connected_for(Duration::from_secs(10), at(second));
        assert!(check(80).is_err() && check(81).is_ok());
    }

    #[test]
    fn long_cut_ends_uploads_with_503_and_leaves_downloads_running() {
        let connectivity = Connectivity::default();
        let mut upload = pin!(connectivity.limit_upload(&Method::PUT, pending::<()>()));
        let mut download = pin!(connectivity.limit_upload(&Method::GET, pending::<()>()));
        for second in [0, 34, 35] {
            assert!(upload.as_mut().now_or_never().is_none() && download.as_mut().now_or_never().is_none());
            connectivity.record_failed_check(at(second));
        }
        assert_eq!(upload.now_or_never().unwrap().unwrap_err().status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(download.now_or_never().is_none());
    }
}
