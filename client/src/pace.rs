//! Adapts the number of parallel chunks to the speed of the link.
//!
//! When many chunks share a slow link, each takes a long time, occupies memory at the nodes for that time, and loses
//! more progress if it fails. [`AdaptiveConcurrency`] reduces the parallelism to keep the time per chunk bounded. On a
//! link with a long delay, a few chunks cannot fill the link, so it raises the parallelism.
//!
//! Invariant (P10): the chunks beyond the usual window count against one budget for all transfers of a client.

use std::pin::pin;
use std::time::Duration;

use common::task;
use common::time::Clock;
use futures::{Stream, StreamExt};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::error::Error;

/// The target upper bound for the transfer time of one chunk.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(60);
/// The number of parallel chunks on a link whose delay does not matter.
const USUAL_WINDOW: usize = 4;
/// The window exceeds the usual one only if a chunk takes this long. Otherwise more chunks would only compete for CPU.
const DELAYED_FROM: Duration = Duration::from_millis(50);
/// Such a window has at least this many chunks, so that a few busy nodes do not leave the link idle.
const WIDE_WINDOW_MIN: usize = 8;
/// It holds the chunks that the link moves in this time, up to [`WIDE_WINDOW_BYTES_MAX`].
const WIDE_WINDOW_TIME: Duration = Duration::from_secs(1);
const WIDE_WINDOW_BYTES_MAX: u64 = 32 << 20;

/// The number of parallel chunks with which a transfer starts, if its limit is `most`.
pub(crate) fn usual_window(most: usize) -> usize {
    most.clamp(1, USUAL_WINDOW)
}

/// The parallelism of one transfer.
#[derive(Clone, Debug)]
pub(crate) struct AdaptiveConcurrency {
    most: usize,
    now: usize,
}

impl AdaptiveConcurrency {
    /// `most` is the upper limit.
    pub(crate) fn new(most: usize) -> Self {
        Self { most: most.max(1), now: usual_window(most) }
    }

    /// How many chunks may be in flight.
    pub(crate) const fn limit(&self) -> usize {
        self.now
    }

    /// Records that a chunk of `bytes` took `time`. `under_way` is the number of chunks that shared the link, including
    /// this one.
    pub(crate) fn record(&mut self, bytes: u64, time: Duration, under_way: usize) {
        if bytes == 0 {
            return;
        }
        let share = under_way.max(1) as f64;
        // Estimate the time of one chunk alone on the link, and from that how many chunks fit into the target time.
        let alone = (time.as_secs_f64() / share).max(f64::EPSILON);
        let chunks_in = |period: Duration| (period.as_secs_f64() / alone) as usize;
        let wide = chunks_in(WIDE_WINDOW_TIME).max(WIDE_WINDOW_MIN).min((WIDE_WINDOW_BYTES_MAX / bytes) as usize);
        let wanted = if time >= DELAYED_FROM { wide.max(USUAL_WINDOW) } else { USUAL_WINDOW };
        let fit = wanted.min(chunks_in(CHUNK_TIME_MAX));
        // Parallelism decreases immediately, but increases by only one per chunk.
        self.now = fit.min(self.now + 1).clamp(1, self.most);
    }
}

/// Runs `work` for each of `items`, at most `most` at once. `extra_chunks` is the client's budget. `done` takes each
/// result and returns the number of bytes that were moved for it. The first error aborts the work in flight.
pub(crate) async fn run_paced<T, R, F>(
    clock: &Clock,
    extra_chunks: &Semaphore,
    most: usize,
    items: impl Stream<Item = Result<T, Error>>,
    work: impl Fn(T) -> F,
    mut done: impl FnMut(R) -> u64,
) -> Result<(), Error>
where
    R: Send + 'static,
    F: Future<Output = Result<R, Error>> + Send + 'static,
{
    let (mut pace, mut in_flight) = (AdaptiveConcurrency::new(most), JoinSet::new());
    let mut items = pin!(items);
    let mut more = true;
    let mut extra_slots = Vec::new();
    while more || !in_flight.is_empty() {
        let usual = usual_window(most);
        extra_slots.truncate(pace.limit().max(in_flight.len()).saturating_sub(usual));
        let missing = pace.limit().saturating_sub(usual + extra_slots.len());
        extra_slots.extend((0..missing).map_while(|_| extra_chunks.try_acquire().ok()));
        let window = pace.limit().min(usual + extra_slots.len());
        tokio::select! {
            item = items.next(), if more && in_flight.len() < window => match item {
                Some(item) => {
                    let (work, clock) = (work(item?), clock.clone());
                    in_flight.spawn(task::boxed(async move {
                        let begun = clock.now();
                        (work.await, clock.now().since(begun))
                    }));
                }
                None => more = false,
            },
            Some(ended) = in_flight.join_next() => {
                let (result, took) = ended.map_err(Error::of_task)?;
                pace.record(done(result?), took, in_flight.len() + 1);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrency_adapts_to_link_speed() {
        let mut pace = AdaptiveConcurrency::new(4);
        pace.record(64 << 20, Duration::from_secs(2), 4);
        assert_eq!(pace.limit(), 4);
        // 64 MiB at 20 KB/s, four at once.
        pace.record(64 << 20, Duration::from_secs(13_400), 4);
        assert_eq!(pace.limit(), 1);
        // One chunk alone takes 20 s, so three in parallel take a minute.
        for expected in [2, 3, 3] {
            pace.record(1 << 20, Duration::from_secs(20 * pace.limit() as u64), pace.limit());
            assert_eq!(pace.limit(), expected);
        }
        pace.record(1 << 20, Duration::ZERO, 1);
        assert_eq!(pace.limit(), 4);
    }

    #[test]
    fn window_grows_only_while_the_delay_limits_the_transfer() {
        let settled = |time_of: fn(u64) -> u64| {
            let mut pace = AdaptiveConcurrency::new(32);
            for _ in 0..64 {
                pace.record(1 << 20, Duration::from_millis(time_of(pace.limit() as u64)), pace.limit());
            }
            pace.limit()
        };
        assert_eq!(settled(|_| 300), 32, "three round trips of 100 ms per chunk");
        assert_eq!(settled(|window| 2 * window), USUAL_WINDOW, "a fast network");
        assert_eq!(settled(|window| 900 * window), WIDE_WINDOW_MIN, "a saturated link of 10 Mbit/s");
    }
}
