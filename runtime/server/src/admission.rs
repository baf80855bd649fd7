//! Limits concurrent requests. A bounded number of requests run, and a bounded number wait for a limited time. Any
//! further request fails with `Busy` and a retry delay (P10).
//!
//! Invariant: a permit ([`RequestPermit`]) is a guard that moves with the work, so that it is released no matter how
//! the work ends.

use std::time::Duration;

use crate::slots::Holder;
use common::error::Kind;
use common::time::Clock;
use proto::error::{ErrorCode, RpcError};

use crate::fair_queue::{CapacityGuard, FairQueue};
use crate::metrics::Usage;

const TAKEN: &str = "too many concurrent requests";
/// Retry delay that callers get when every permit is taken.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The share of the permits that one holder (a user, a source address or a member) may have, in percent.
const SHARE_PERCENT: u32 = 75;
/// The share of one holder while the lane is contended, in percent.
const CONTENDED_SHARE_PERCENT: u32 = 25;

/// A lane: the permits and the wait queue for one class of requests. Clones share them.
#[derive(Clone, Debug)]
pub struct Admission {
    permits: FairQueue<Option<Holder>>,
    /// How many permits one request takes.
    weight: u64,
    wait_max: Duration,
    clock: Clock,
}

/// A permit to run one request; released when dropped.
pub type RequestPermit = CapacityGuard<Option<Holder>>;

impl Admission {
    /// Allows `permits_max` concurrent requests, and `waiting_max` more that wait at most `wait_max` each.
    pub fn new(permits_max: u32, waiting_max: u32, wait_max: Duration, clock: Clock) -> Self {
        Self::with_share(permits_max, 100, waiting_max, wait_max, clock)
    }

    /// Like [`Admission::new`], but serves holders round-robin and limits each to 75 % of the permits.
    pub fn shared(permits_max: u32, waiting_max: u32, wait_max: Duration, clock: Clock) -> Self {
        Self::with_share(permits_max, SHARE_PERCENT, waiting_max, wait_max, clock)
    }

    /// Like [`Admission::shared`], but limits each holder to half of the permits. Meant for a few long requests.
    pub fn halved(permits_max: u32, waiting_max: u32, wait_max: Duration, clock: Clock) -> Self {
        Self::with_share(permits_max, 50, waiting_max, wait_max, clock)
    }

    fn with_share(permits_max: u32, share: u32, waiting_max: u32, wait_max: Duration, clock: Clock) -> Self {
        Self { permits: FairQueue::new(permits_max.into(), share, waiting_max as usize), weight: 1, wait_max, clock }
    }

    /// Another handle to this lane. Each request that it admits takes `weight` permits. `weight` must not exceed the
    /// total number of permits.
    #[must_use]
    pub fn weighted(&self, weight: u64) -> Self {
        Self { weight: weight.max(1), ..self.clone() }
    }

    /// While `is_contended` is set, limits each holder of a [shared](Admission::shared) lane to 25 % of the permits.
    /// Use this for lanes whose requests queue behind each other after admission, because such a request can be slow
    /// even if it gets a permit at once.
    pub fn set_contended(&self, is_contended: bool) {
        self.permits.set_share(if is_contended { CONTENDED_SHARE_PERCENT } else { SHARE_PERCENT });
    }

    pub async fn admit(&self) -> Result<RequestPermit, RpcError> {
        self.admit_for(None).await
    }

    /// Waits for a permit. `holder` is the sender of the request, if known. Fails with `Busy` and a retry delay if too
    /// many requests are waiting, or if this request has waited too long.
    pub async fn admit_for(&self, holder: Option<Holder>) -> Result<RequestPermit, RpcError> {
        let permit = self.clock.timeout(self.wait_max, self.permits.take(holder, self.weight)).await;
        permit.flatten().ok_or_else(|| busy(TAKEN))
    }

    /// The number of waiting requests, or of running requests if the lane allows no waiting.
    pub fn usage(&self) -> Usage {
        self.permits.usage()
    }

    /// How many requests wait.
    pub fn queued(&self) -> u64 {
        self.permits.queued()
    }

    /// The number of permits that are free now.
    pub fn free(&self) -> u64 {
        self.permits.free()
    }

    /// Returns a permit if one is free now.
    pub fn try_admit(&self) -> Option<RequestPermit> {
        self.try_admit_for(None)
    }

    /// Returns a permit if one is free now, no request waits, and `holder` is within its share.
    pub fn try_admit_for(&self, holder: Option<Holder>) -> Option<RequestPermit> {
        self.permits.try_take(&holder, self.weight)
    }
}

/// The error for a request beyond a limit.
pub fn busy(message: &str) -> RpcError {
    RpcError::new(Kind::Busy, ErrorCode::Busy, message).retry_after(RETRY_AFTER)
}

#[cfg(test)]
mod tests {
    use common::task;

    use super::*;

    #[tokio::test]
    async fn requests_beyond_the_queue_are_refused_as_busy() {
        let admission = Admission::new(1, 1, Duration::from_secs(60), Clock::real());
        let first = admission.admit().await.unwrap();
        let waiter = task::spawn({
            let admission = admission.clone();
            async move { admission.admit().await }
        });
        tokio::task::yield_now().await;
        let refused = admission.admit().await.unwrap_err();
        assert_eq!((refused.kind, refused.retry_after), (Kind::Busy, RETRY_AFTER));
        assert!(admission.try_admit().is_none());
        drop(first);
        let second = waiter.await.unwrap().unwrap();
        drop(second);
        assert!(admission.try_admit().is_some());
    }

    #[tokio::test]
    async fn a_batch_counts_as_several_requests() {
        let admission = Admission::shared(8, 0, Duration::from_secs(60), Clock::real());
        let of = |user| Some(Holder::Principal(common::ids::UserId::new(user)));
        let batches = admission.weighted(4);
        let _first = batches.admit_for(of(1)).await.unwrap();
        assert!(batches.admit_for(of(1)).await.is_err(), "two batches exceed one user's share");
        assert!(batches.admit_for(of(2)).await.is_ok() && admission.admit_for(of(1)).await.is_ok());
    }

    #[tokio::test]
    async fn waiting_request_times_out() {
        let admission = Admission::new(1, 5, Duration::from_millis(1), Clock::real());
        let _first = admission.admit().await.unwrap();
        for _ in 0..9 {
            assert_eq!(admission.admit().await.unwrap_err().kind, Kind::Busy);
        }
    }

    #[tokio::test]
    async fn one_user_cannot_take_all_permits() {
        let admission = Admission::shared(4, 0, Duration::from_secs(60), Clock::real());
        let of = |user| Some(Holder::Principal(common::ids::UserId::new(user)));
        let mut running = Vec::new();
        while let Ok(permit) = admission.admit_for(of(1)).await {
            running.push(permit);
        }
        assert_eq!(running.len(), 3);
        assert!(admission.admit_for(of(2)).await.is_ok());
        let long = Admission::halved(2, 0, Duration::from_secs(60), Clock::real());
        let _first = long.admit_for(of(1)).await.unwrap();
        assert!(long.admit_for(of(1)).await.is_err() && long.admit_for(of(2)).await.is_ok());
    }

    #[tokio::test]
    async fn a_contended_lane_gives_one_user_a_quarter() {
        let admission = Admission::shared(8, 0, Duration::from_secs(60), Clock::real());
        let permits = || std::iter::from_fn(|| admission.try_admit()).collect::<Vec<_>>().len();
        admission.set_contended(true);
        assert_eq!(permits(), 2);
        admission.set_contended(false);
        assert_eq!(permits(), 6);
    }
}
