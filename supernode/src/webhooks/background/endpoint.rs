//! The connections to one receiver, which the deliveries of all its buckets share.

use std::collections::BTreeMap;

use common::ids::BucketId;
use common::time::{Clock, WallTime};
use http_client::web::Poster;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::webhooks::v1 as wire;
use tokio::sync::Semaphore;

use crate::core::refusal::Refusal;
use crate::webhooks::core::target::Target;

/// Limits the requests to one receiver, and the pages in memory (P10).
const BUCKETS_AT_ONCE_MAX: usize = 8;

pub(crate) struct Endpoint {
    pub(super) target: Target,
    poster: Poster,
    pub(super) slots: Semaphore,
    /// Guards the latest error of each bucket whose delivery keeps failing.
    pub(super) problems: Mutex<BTreeMap<BucketId, String>>,
}

impl Endpoint {
    /// Checks `settings`, and makes no connection yet.
    pub(crate) fn open(settings: &wire::Target, clock: &Clock) -> Result<Self, RpcError> {
        let target = Target::try_from(settings).map_err(|reason| Refusal::invalid(ErrorCode::Invalid, reason))?;
        let environment = |name: &str| std::env::var(name).ok();
        let poster = Poster::new(&target.url, &settings.ca_pem, &environment, target.timeout, clock.clone())
            .map_err(|error| Refusal::invalid(ErrorCode::Invalid, error))?;
        Ok(Self { target, poster, slots: Semaphore::new(BUCKETS_AT_ONCE_MAX), problems: Mutex::default() })
    }

    pub(super) async fn post(&self, body: String, now: WallTime) -> Result<(), String> {
        self.poster.post_json(self.target.headers(&body, now), body).await
    }
}
