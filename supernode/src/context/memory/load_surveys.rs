//! The latest sum of the load at all servers, and the part of it that the metrics show.

use std::sync::Arc;

use common::time::Instant;
use parking_lot::Mutex;
use proto::control::GroupClient;
use proto::load::v1::{GetLoadReply, MeterReading};
use tokio::sync::Semaphore;

pub(crate) struct LoadSurveys {
    /// Has its own connections, so that those to many nodes evict none that other calls need.
    pub(crate) servers: GroupClient,
    /// One permit, for the survey in progress.
    pub(crate) turn: Semaphore,
    /// Guards the latest survey.
    pub(crate) latest: Mutex<Option<Arc<Survey>>>,
    /// Guards the time of the latest scrape of the metrics.
    pub(crate) scraped: Mutex<Option<Instant>>,
    /// Guards the rows that the metrics show.
    pub(crate) busiest: Mutex<Option<Busiest>>,
}

/// The load at all servers.
pub(crate) struct Survey {
    pub(crate) begun: Instant,
    pub(crate) load: MeterReading,
    /// As in [`GetLoadReply`].
    pub(crate) uncounted_servers: Vec<String>,
}

pub(crate) struct Busiest {
    /// When the survey began.
    pub(crate) as_of: Instant,
    pub(crate) users_by_requests: GetLoadReply,
    pub(crate) users_by_bytes: GetLoadReply,
    pub(crate) buckets_by_requests: GetLoadReply,
    pub(crate) buckets_by_bytes: GetLoadReply,
}

impl LoadSurveys {
    pub(crate) fn new(servers: GroupClient) -> Self {
        Self {
            servers,
            turn: Semaphore::new(1),
            latest: Mutex::default(),
            scraped: Mutex::default(),
            busiest: Mutex::default(),
        }
    }
}
