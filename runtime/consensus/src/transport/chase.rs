//! Follows a late heartbeat with further small requests on its connection.
//!
//! A saturated link drops packets. TCP repeats the only packet of a connection after up to 500 ms, so two losses could
//! cause an election. With a later packet, it notices the loss within one round trip.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use common::time::Clock;

use crate::transport::peers::Peers;

/// The interval and the number of the messages that follow a late heartbeat.
const CHASE_INTERVAL: Duration = Duration::from_millis(120);
const CHASES_MAX: usize = 7;
/// How long each of them waits for its reply. Cancelling it would send yet another frame.
const CHASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs while a heartbeat to `target` is unanswered. Never returns.
pub(super) async fn chase(peers: &Arc<Peers>, target: u64, clock: &Clock) {
    for _ in 0..CHASES_MAX {
        clock.sleep(CHASE_INTERVAL).await;
        if peers.keys.is_voter(target) {
            let peers = Arc::clone(peers);
            let clock = clock.clone();
            task::spawn(async move { clock.timeout(CHASE_TIMEOUT, peers.describe(target)).await.is_some() });
        }
    }
    std::future::pending().await
}
