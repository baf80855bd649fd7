//! The clusters that store a version (its holders), and hedged requests to them.
//!
//! Invariant: a cluster that fails or hangs delays a request by at most [`HEDGE_AFTER`] if another cluster has the
//! version. The client remembers the failure, so that its other downloads ask that cluster last. The home cluster is
//! asked first, even if it has to fetch the version from a holder. In that case it gets [`FETCH_PATIENCE`] to answer.

use std::sync::Arc;
use std::time::Duration;

use common::ids::ClusterId;
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use proto::error::ErrorCode;

use crate::error::Error;
use crate::routing::Cluster;

/// How long a cluster may take to answer before the next one is asked too.
const HEDGE_AFTER: Duration = Duration::from_millis(300);
/// How long the home cluster may be silent while it fetches the version, before the client reads from another cluster.
/// A node that waits for data sends PROGRESS frames at shorter intervals than this, so a slow link between clusters
/// does not cause a second fetch.
pub(super) const FETCH_PATIENCE: Duration = Duration::from_secs(3);
/// The minimum time between two searches for new holders. It doubles with each search, to limit the load on the
/// supernodes.
const REFRESH_PAUSE_FIRST: Duration = Duration::from_millis(500);
const REFRESH_PAUSE_MAX: Duration = Duration::from_secs(16);
/// How long a search for new holders waits for the supernodes.
const REFRESH_WAIT: Duration = Duration::from_secs(1);

/// The clusters that store a version. Replication, drains and repairs can change this set during a download.
pub(super) struct Holders {
    clock: Clock,
    home: Option<Arc<Cluster>>,
    /// Whether the home cluster is asked even if it does not store the version.
    reads_through_home: bool,
    state: Mutex<State>,
}

struct State {
    /// Healthy and near clusters first.
    clusters: Vec<Arc<Cluster>>,
    refreshed: Instant,
    refresh_pause: Duration,
}

impl Holders {
    pub(super) fn new(clusters: Vec<Arc<Cluster>>, home: Option<Arc<Cluster>>, clock: &Clock) -> Self {
        let state = State { clusters, refreshed: clock.now(), refresh_pause: REFRESH_PAUSE_FIRST };
        Self { clock: clock.clone(), home, reads_through_home: false, state: Mutex::new(state) }
    }

    /// The same holders, which are asked directly.
    pub(super) fn direct(&self) -> Self {
        Self::new(self.state.lock().clusters.clone(), self.home.clone(), &self.clock)
    }

    pub(super) const fn read_through_home(&mut self) {
        self.reads_through_home = true;
    }

    pub(super) fn stores(&self, cluster: ClusterId) -> bool {
        self.state.lock().clusters.iter().any(|holder| holder.id == cluster)
    }

    /// Whether `cluster` is the home cluster and would have to fetch the version.
    pub(super) fn must_fetch(&self, cluster: ClusterId) -> bool {
        self.reads_through_home && self.home.as_ref().is_some_and(|home| home.id == cluster) && !self.stores(cluster)
    }

    pub(super) fn replace(&self, clusters: Vec<Arc<Cluster>>) {
        self.state.lock().clusters = clusters;
    }

    /// The first holder outside `skipped` that has not failed recently, or else the one with the oldest failure.
    pub(super) fn best(&self, skipped: &[ClusterId]) -> Option<Arc<Cluster>> {
        let home = self.home.iter().find(|home| self.reads_through_home || self.stores(home.id));
        let (state, now) = (self.state.lock(), self.clock.now());
        let others = home.into_iter().chain(&state.clusters).filter(|cluster| !skipped.contains(&cluster.id));
        others.min_by_key(|cluster| cluster.recent_failure(now)).cloned()
    }

    /// Returns the first successful answer to `request` from a holder outside `skipped`. Once all known holders have
    /// been asked, calls `refresh`, which should [replace](Self::replace) them.
    pub(super) async fn hedged_request<'a, T>(
        &self,
        mut skipped: Vec<ClusterId>,
        request: impl Fn(Arc<Cluster>) -> BoxFuture<'a, Result<T, Error>>,
        refresh: impl Fn() -> BoxFuture<'a, bool>,
    ) -> Result<T, Error> {
        let (mut asked, mut answers) = (Vec::<Arc<Cluster>>::new(), FuturesUnordered::new());
        let mut failure = None::<Error>;
        // The home cluster, if it has found no copy of this version. It is not recorded as failed, because it can still
        // serve other versions.
        let mut without_route = None;
        loop {
            let is_waiting = !answers.is_empty();
            let next = async {
                if is_waiting {
                    let is_fetching = asked.last().is_some_and(|cluster| self.must_fetch(cluster.id));
                    self.clock.sleep(if is_fetching { FETCH_PATIENCE } else { HEDGE_AFTER }).await;
                }
                if self.best(&skipped).is_none() && self.try_start_refresh() {
                    self.clock.timeout(REFRESH_WAIT, refresh()).await;
                }
                self.best(&skipped)
            };
            let (id, answer): (ClusterId, Result<T, Error>) = tokio::select! {
                biased;
                Some(answer) = answers.next() => answer,
                next = next => {
                    if let Some(cluster) = next {
                        let id = cluster.id;
                        skipped.push(id);
                        asked.push(Arc::clone(&cluster));
                        answers.push(request(cluster).map(move |answer| (id, answer)));
                    } else if !is_waiting {
                        return Err(failure.unwrap_or_else(|| Error::protocol("a file that no cluster holds")));
                    }
                    continue;
                }
            };
            let Err(error) = answer else {
                let slower = asked.iter().take_while(|cluster| cluster.id != id);
                let slower = slower.filter(|cluster| Some(cluster.id) != without_route);
                slower.for_each(|cluster| cluster.record_failure(self.clock.now()));
                return answer;
            };
            tracing::debug!(cluster = %id, %error, "a cluster that stores the file failed");
            if error.error_code() == ErrorCode::NoRoute && !error.kind().is_passing() {
                without_route = Some(id);
                continue;
            }
            // A temporary error takes precedence, because the cluster that returned it may still have the version.
            if failure.is_none() || error.kind().is_passing() {
                failure = Some(error);
            }
        }
    }

    /// Returns whether a search for new holders is due, and if so schedules the next one.
    fn try_start_refresh(&self) -> bool {
        let (mut state, now) = (self.state.lock(), self.clock.now());
        let is_due = now.since(state.refreshed) >= state.refresh_pause;
        if is_due {
            state.refreshed = now;
            state.refresh_pause = (state.refresh_pause * 2).min(REFRESH_PAUSE_MAX);
        }
        is_due
    }
}
