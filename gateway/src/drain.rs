//! The first step of a shutdown: the gateway reports that it is not ready, but keeps serving until load balancers have
//! noticed. The listeners then let their requests finish.

use std::time::Duration;

use crate::state::Gateway;

/// A gateway is idle if no request has arrived for this long.
const IDLE_AFTER: Duration = Duration::from_secs(1);
const CHECK_PERIOD: Duration = Duration::from_millis(20);
/// How long cancelled requests get to abort their uploads.
const CLEANUP_TIME_MAX: Duration = Duration::from_secs(2);

/// Waits for the shutdown signal and the delay, and then triggers `gateway.closing`. An idle gateway skips the rest of
/// the delay, unless it is known to be behind a proxy.
pub(crate) async fn close_after_delay(gateway: &Gateway) {
    let (seams, requests) = (&gateway.seams, &gateway.metrics.requests_active);
    seams.shutdown.triggered().await;
    seams.readiness.set_ready(false);
    tracing::info!(requests = requests.get(), "shutting down: no longer ready");
    let is_idle = || {
        let last = *gateway.last_request.lock();
        requests.get() == 0 && last.is_none_or(|last| seams.clock.now().since(last) >= IDLE_AFTER)
    };
    poll(gateway, gateway.config.shutdown.delay.get(), || gateway.proxies.is_empty() && is_idle()).await;
    gateway.closing.trigger();
}

/// Waits until the requests of closed connections have aborted their uploads.
pub(crate) async fn wait_for_cleanup(gateway: &Gateway) {
    poll(gateway, CLEANUP_TIME_MAX, || gateway.metrics.requests_active.get() == 0).await;
}

async fn poll(gateway: &Gateway, time_max: Duration, is_done: impl Fn() -> bool) {
    let clock = &gateway.seams.clock;
    let began = clock.now();
    while !is_done() && clock.now().since(began) < time_max {
        clock.sleep(CHECK_PERIOD).await;
    }
}
