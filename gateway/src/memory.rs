//! The memory budget of all transfers.
//!
//! Invariants (P10): content is buffered only under a [`Reservation`]. Small files have their own part of the budget,
//! and one user can take at most 75 % of each part. A transfer can always release a reservation without acquiring
//! another one, so waiting cannot deadlock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::UserId;
use common::time::Clock;
use futures::FutureExt;
use parking_lot::Mutex;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::metrics::{GaugeGuard, Metrics};
use crate::problem::Problem;

/// The largest file that counts as small.
pub(crate) const SMALL_BYTES_MAX: u64 = 1 << 20;
const WAIT_MAX: Duration = Duration::from_secs(120);
const PERMIT_BYTES: u64 = 64 << 10;

pub(crate) struct Budget {
    small: Pool,
    large: Pool,
    clock: Clock,
    wait_max: Duration,
    reserved: IntGauge,
    waiting: IntGauge,
}

struct Pool {
    free: Arc<Semaphore>,
    /// The permits that one user may hold.
    share: u32,
    /// For each active user, the permits that remain of that user's share.
    users: Mutex<BTreeMap<UserId, Arc<Semaphore>>>,
}

pub(crate) struct Reservation {
    _permits: [OwnedSemaphorePermit; 2],
    _gauge: GaugeGuard,
}

impl Budget {
    pub(crate) fn new(bytes: u64, clock: Clock, metrics: &Metrics) -> Self {
        Self::with_gauges(bytes, clock, WAIT_MAX, [&metrics.memory_bytes, &metrics.transfers_waiting])
    }

    /// `gauges` count the reserved bytes and the waiting transfers.
    pub(crate) fn with_gauges(bytes: u64, clock: Clock, wait_max: Duration, gauges: [&IntGauge; 2]) -> Self {
        let [reserved, waiting] = gauges.map(IntGauge::clone);
        Self { small: Pool::new(bytes / 8), large: Pool::new(bytes - bytes / 8), clock, wait_max, reserved, waiting }
    }

    /// Whether a transfer is waiting for memory.
    pub(crate) fn is_contended(&self) -> bool {
        self.waiting.get() > 0
    }

    /// The largest possible reservation.
    pub(crate) fn share_bytes(&self) -> u64 {
        u64::from(self.large.share) * PERMIT_BYTES
    }

    /// Whether so much memory is free that a transfer may use larger buffers to run faster.
    pub(crate) fn has_spare_memory(&self) -> bool {
        self.large.free.available_permits() >= self.large.share as usize
    }

    pub(crate) async fn reserve(&self, user: UserId, bytes: u64) -> Result<Reservation, Problem> {
        if bytes > self.share_bytes() {
            return Err(Problem::too_large("the transfer needs more memory than this gateway allows for one user"));
        }
        let pool = if bytes <= SMALL_BYTES_MAX { &self.small } else { &self.large };
        let mut acquiring = Box::pin(pool.acquire(user, bytes.div_ceil(PERMIT_BYTES) as u32));
        let mut permits = acquiring.as_mut().now_or_never();
        if permits.is_none() {
            let _waiting = GaugeGuard::new(&self.waiting, 1);
            permits = self.clock.timeout(self.wait_max, acquiring).await;
        }
        let permits = permits.flatten().ok_or_else(|| Problem::busy("the gateway has too many transfers"))?;
        Ok(Reservation { _permits: permits, _gauge: GaugeGuard::new(&self.reserved, bytes.cast_signed()) })
    }
}

impl Pool {
    fn new(bytes: u64) -> Self {
        let permits = (bytes / PERMIT_BYTES) as u32;
        Self { free: Arc::new(Semaphore::new(permits as usize)), share: permits / 4 * 3, users: Mutex::default() }
    }

    async fn acquire(&self, user: UserId, permits: u32) -> Option<[OwnedSemaphorePermit; 2]> {
        let share = {
            let mut users = self.users.lock();
            users.retain(|_, share| Arc::strong_count(share) > 1);
            Arc::clone(users.entry(user).or_insert_with(|| Arc::new(Semaphore::new(self.share as usize))))
        };
        let own = share.acquire_many_owned(permits).await.ok()?;
        Some([own, Arc::clone(&self.free).acquire_many_owned(permits).await.ok()?])
    }
}

#[cfg(test)]
mod tests {
    use server::metrics::MetricTable;

    use super::*;

    #[tokio::test]
    async fn one_user_leaves_memory_for_others_and_for_small_files() {
        let budget = Budget::new(32 << 20, Clock::real(), &Metrics::create(&[]).unwrap());
        let reserve = |user, mib: u64| budget.reserve(UserId::new(user), mib << 20).now_or_never();
        let first = reserve(1, 21).unwrap().unwrap();
        assert!(reserve(1, 2).is_none());
        let _second = reserve(2, 7).unwrap().unwrap();
        assert!(reserve(3, 2).is_none());
        assert!(reserve(1, 1).unwrap().is_ok());
        drop(first);
        assert!(reserve(3, 21).unwrap().is_ok());
        assert!(reserve(3, 22).unwrap().is_err());
        assert_eq!((budget.reserved.get(), budget.waiting.get()), (7 << 20, 0));
    }
}
