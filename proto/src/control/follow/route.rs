//! Finds a working connection for an attempt, and notices when it stops working (P16).
//!
//! A member that does not connect within its head start is raced against the other members. If another member has named
//! it as the leader, it is raced against a tunnel instead. Only connections are raced; the request is sent once.
//!
//! Invariant: an attempt leaves a member before its timeout only if another member responds. A slow caller, or a group
//! that is slow as a whole, therefore keeps its full timeouts.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::time::Clock;
use common::tls;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tonic::Status;

use super::group::RemoteGroup;
use super::retry::{FIRST_TRY_MAX, RetryState};
use crate::control::channels::ChannelPool;
use crate::control::link::{Dialed, HEAD_START, Link, Path};

/// How many other members are dialed in place of one. A group has at most five voters.
const ALTERNATIVES_MAX: usize = 4;
/// How often an attempt that waits for its answer pings the member.
const PING_PERIOD: Duration = Duration::from_secs(1);
/// How long a ping may take before a new connection is dialed.
const PING_TIMEOUT: Duration = Duration::from_millis(500);
/// How long that dial may take, counted from the answer of another member.
const REDIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The member and the connection of one attempt.
pub(super) struct Route {
    pub(super) address: String,
    pub(super) link: Arc<Link>,
    /// The link's handshake count before the attempt.
    handshakes: u64,
    pub(super) path: Dialed,
}

impl Route {
    /// Whether the member has completed a handshake since the attempt began.
    pub(super) fn has_new_handshake(&self) -> bool {
        self.link.handshake_count() > self.handshakes
    }

    pub(super) fn discard(&self) {
        if let Ok(path) = &self.path {
            self.link.discard(path);
        }
    }
}

/// Finds the routes to one group.
pub(super) struct RouteFinder<'a> {
    pub(super) channels: &'a ChannelPool,
    pub(super) clock: &'a Clock,
    pub(super) group: &'a RemoteGroup,
}

impl RouteFinder<'_> {
    /// Returns a route to `address`, or to another member that connects sooner. Waits for at most `time_limit`.
    pub(super) async fn find(
        &self,
        address: &str,
        retries: &RetryState,
        time_limit: Duration,
    ) -> Result<Route, tls::Error> {
        let link = self.channels.link(address, &self.group.role)?;
        let handshakes = link.handshake_count();
        let timed_out = || Err(Status::deadline_exceeded(format!("{address} does not answer")));
        let path = if let Some(path) = link.established() {
            Ok(path)
        } else if address == RemoteGroup::THIS_PROCESS {
            Err(Status::unavailable("this process has no connection to itself"))
        } else if let Some(witness) = retries.witness_of(address) {
            let relays = self.alternatives(address, |other| other == witness);
            // The wait does not grow, because the group may be replacing this leader. The dials continue.
            let connecting = Box::pin(self.connect_to_leader(&link, relays));
            self.clock.timeout(FIRST_TRY_MAX, connecting).await.unwrap_or_else(timed_out)
        } else {
            let dial = link.dial_direct();
            let head_start = HEAD_START.saturating_sub(self.clock.now().since(dial.begun));
            let others = self.alternatives(address, |other| !retries.has_asked(other));
            tokio::select! {
                biased;
                path = self.clock.timeout(time_limit, dial.outcome) => path.unwrap_or_else(timed_out),
                route = Box::pin(self.connect_to_any(others, head_start)) => return Ok(route),
            }
        };
        Ok(Route { address: address.to_owned(), link, handshakes, path })
    }

    /// The members to dial in place of `address`, with the preferred ones first.
    fn alternatives(&self, address: &str, is_preferred: impl Fn(&str) -> bool) -> Vec<String> {
        let mut others = self.group.order(false);
        others.retain(|other| other != address && other != RemoteGroup::THIS_PROCESS);
        others.sort_by_key(|other| !is_preferred(other));
        others.truncate(ALTERNATIVES_MAX);
        others
    }

    /// Connects directly or through one of `relays`. If both fail, returns the error of the direct dial.
    async fn connect_to_leader(&self, link: &Link, relays: Vec<String>) -> Dialed {
        let direct = link.dial_direct();
        let head_start = HEAD_START.saturating_sub(self.clock.now().since(direct.begun));
        if let Some(Ok(path)) = self.clock.timeout(head_start, direct.outcome.clone()).await {
            return Ok(path);
        }
        let tunnel = link.dial_tunnel(relays);
        tokio::select! {
            biased;
            Ok(path) = direct.outcome.clone() => Ok(path),
            Ok(path) = tunnel.outcome => Ok(path),
            else => direct.outcome.await,
        }
    }

    /// Dials `addresses` after `delay`, and returns the first that connects. Never returns if none does.
    async fn connect_to_any(&self, addresses: Vec<String>, delay: Duration) -> Route {
        self.clock.sleep(delay).await;
        let mut dials = FuturesUnordered::new();
        for address in addresses {
            let Ok(link) = self.channels.link(&address, &self.group.role) else { continue };
            dials.push(async move {
                let handshakes = link.handshake_count();
                let path = link.dial_direct().outcome.await;
                Route { address, link, handshakes, path }
            });
        }
        while let Some(route) = dials.next().await {
            if route.path.is_ok() {
                return route;
            }
        }
        pending().await
    }

    /// Returns once `route` is found to be broken. Attempts with a short `time_limit` just time out.
    pub(super) async fn wait_until_broken(&self, route: &Route, time_limit: Duration) {
        match &route.path {
            Ok(path) if time_limit > PING_PERIOD + PING_TIMEOUT + REDIAL_TIMEOUT => loop {
                self.clock.sleep(PING_PERIOD).await;
                if Box::pin(self.is_broken(route, path)).await {
                    return;
                }
            },
            _ => pending().await,
        }
    }

    /// Whether the member answers neither on `path` nor on a new connection, while another member answers. A late ping
    /// alone proves nothing, because it may be queued behind large or many requests.
    async fn is_broken(&self, route: &Route, path: &Arc<Path>) -> bool {
        let others = self.alternatives(&route.address, |_| true);
        if others.is_empty() {
            return false;
        }
        let ping = path.ping(self.clock.now());
        if self.clock.timeout(PING_TIMEOUT, ping.clone()).await.is_some() {
            return false;
        }
        route.discard();
        let overdue = async {
            self.wait_for_any_answer(others).await;
            self.clock.sleep(REDIAL_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            _ = ping => false,
            true = route.link.answers_directly() => false,
            () = overdue => true,
        }
    }

    /// Returns when one of `addresses` answers a ping. Never returns if none does.
    async fn wait_for_any_answer(&self, addresses: Vec<String>) {
        let mut pings = FuturesUnordered::new();
        for address in addresses {
            let Ok(link) = self.channels.link(&address, &self.group.role) else { continue };
            pings.push(async move { link.answers_directly().await });
        }
        while let Some(is_answered) = pings.next().await {
            if is_answered {
                return;
            }
        }
        pending().await
    }
}
