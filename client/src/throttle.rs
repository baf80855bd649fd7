//! A rate limit in bytes per second, shared by all transfers of one client.
//!
//! Every transfer waits here before it moves bytes, in order of arrival. Idle time does not allow a later burst,
//! because the limit protects other traffic on the same network link.

use std::time::Duration;

use common::time::{Clock, Instant};
use common::units::ByteCount;
use parking_lot::Mutex;

/// The lowest allowed rate limit. At lower rates, the nodes consider a transfer stalled.
pub const BYTES_PER_SECOND_MIN: ByteCount = ByteCount::new(128 << 10);
/// The longest time that a frame may be delayed. This is half of a node's timeout for a frame.
const TURN_WAIT_MAX: Duration = Duration::from_secs(8);
/// The largest frame, in bytes.
const FRAME_BYTES: u64 = 1 << 20;

/// The number of chunks that may be in flight under the rate `limit`. With more, a node could time out while a chunk
/// waits for its turn.
pub fn chunks_at_once(limit: Option<ByteCount>) -> usize {
    let Some(limit) = limit else {
        return usize::MAX;
    };
    let frames = limit.get() * TURN_WAIT_MAX.as_secs() / FRAME_BYTES;
    usize::try_from(frames.max(1)).unwrap_or(usize::MAX)
}

/// Limits the rate to `bytes_per_second`; `None` means no limit.
pub(crate) struct Throttle {
    clock: Clock,
    bytes_per_second: Option<ByteCount>,
    /// When the next frame may be sent.
    free_at: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn new(clock: Clock, bytes_per_second: Option<ByteCount>) -> Self {
        Self {
            clock,
            bytes_per_second: bytes_per_second.map(|limit| limit.max(BYTES_PER_SECOND_MIN)),
            free_at: Mutex::default(),
        }
    }

    /// Waits until `bytes` may be sent.
    pub(crate) async fn acquire(&self, bytes: u64) {
        let Some(limit) = self.bytes_per_second else {
            return;
        };
        let wait = {
            let now = self.clock.now();
            let mut free_at = self.free_at.lock();
            let turn = (*free_at).max(now);
            *free_at = turn + Duration::from_secs_f64(bytes as f64 / limit.get() as f64);
            turn.since(now)
        };
        if !wait.is_zero() {
            self.clock.sleep(wait).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use common::task;
    use common::time::ManualTime;

    use super::*;

    #[tokio::test]
    async fn throughput_stays_within_the_limit() {
        let time = ManualTime::default();
        let throttle = std::sync::Arc::new(Throttle::new(time.clock(), Some(ByteCount::mib(1))));
        throttle.acquire(1 << 20).await;
        let mut next = task::spawn({
            let throttle = std::sync::Arc::clone(&throttle);
            async move { throttle.acquire(1 << 20).await }
        });
        tokio::task::yield_now().await;
        assert!(!next.is_finished(), "the earlier bytes use up the first second");
        time.advance(Duration::from_secs(1));
        (&mut next).await.unwrap();
        // An idle hour does not allow a burst.
        time.advance(Duration::from_secs(3600));
        throttle.acquire(1 << 20).await;
        assert_eq!(throttle.free_at.lock().since(time.clock().now()), Duration::from_secs(1));
        Throttle::new(time.clock(), None).acquire(u64::MAX).await;
    }

    #[test]
    fn low_bandwidth_limit_reduces_parallelism() {
        assert_eq!(chunks_at_once(Some(BYTES_PER_SECOND_MIN)), 1);
        assert_eq!(chunks_at_once(Some(ByteCount::mib(1))), 8);
        assert_eq!(chunks_at_once(None), usize::MAX);
    }
}
