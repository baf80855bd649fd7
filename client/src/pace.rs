//! Adapts the number of parallel chunks to the speed of the link.
//!
//! When many chunks share a slow link, each takes a long time, occupies memory at the nodes for that time, and loses
//! more progress if it fails. [`AdaptiveConcurrency`] reduces the parallelism to keep the time per chunk bounded.

use std::pin::pin;
use std::time::Duration;

use common::task;
use common::time::Clock;
use futures::{Stream, StreamExt};
use tokio::task::JoinSet;

use crate::error::Error;

/// The target upper bound for the transfer time of one chunk.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(60);

/// The parallelism of one transfer.
#[derive(Clone, Debug)]
pub(crate) struct AdaptiveConcurrency {
    most: usize,
    now: usize,
}

impl AdaptiveConcurrency {
    /// Starts at `most`, which is also the upper limit.
    pub(crate) const fn new(most: usize) -> Self {
        let most = if most == 0 { 1 } else { most };
        Self { most, now: most }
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
        let fit = CHUNK_TIME_MAX.as_secs_f64() / alone;
        let fit = if fit >= self.most as f64 { self.most } else { fit as usize };
        // Parallelism decreases immediately, but increases by only one per chunk.
        self.now = fit.min(self.now + 1).clamp(1, self.most);
    }
}

/// Runs `work` for each of `items`, at most `most` at once and fewer on a slow link. `done` takes each result and
/// returns the number of bytes that were moved for it. The first error aborts the work in flight.
pub(crate) async fn run_paced<T, R, F>(
    clock: &Clock,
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
    while more || !in_flight.is_empty() {
        tokio::select! {
            item = items.next(), if more && in_flight.len() < pace.limit() => match item {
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
}
