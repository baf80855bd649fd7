//! The limits and the one token that all requests without credentials share.
//!
//! Invariant (P10): anonymous requests never take what users need. They have their own request limits and their own
//! memory budget, and their connections stay among the unauthenticated ones, where [`connections_max`] slots are added
//! for them. The supernodes and the nodes count all of them as one user.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use client::names::Login;
use common::time::{Clock, Instant};
use parking_lot::Mutex;
use server::slots::ConnectionSlot;

use crate::config::Limits;
use crate::memory::Budget;
use crate::metrics::{GaugeGuard, Metrics};
use crate::problem::Problem;

/// Long enough for stalled readers to be disconnected.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(15);

pub(crate) struct Anonymous {
    pub(crate) memory: Budget,
    /// The outcome of the last login, and the time until which it is reused.
    pub(crate) login: Mutex<Option<(Result<Login, Problem>, Instant)>>,
    /// Held during a login, so that concurrent requests share it.
    pub(crate) logging_in: tokio::sync::Mutex<()>,
    /// The connections that stay open between anonymous requests.
    pub(crate) kept_alive: Mutex<Vec<Weak<ConnectionSlot>>>,
    requests: Arc<Mutex<RequestCounts>>,
}

#[derive(Default)]
struct RequestCounts {
    total: u32,
    by_network: BTreeMap<IpAddr, u32>,
}

/// Counts a request against the limits until its response has been sent.
pub(crate) struct Permit {
    requests: Arc<Mutex<RequestCounts>>,
    network: IpAddr,
    _gauge: GaugeGuard,
}

/// The most connections that anonymous callers occupy: the busy ones, and as many idle ones.
pub(crate) const fn connections_max(limits: &Limits) -> usize {
    2 * limits.anonymous_requests_max as usize
}

impl Anonymous {
    pub(crate) fn new(limits: &Limits, clock: Clock, metrics: &Metrics) -> Self {
        let gauges = [&metrics.anonymous_memory_bytes, &metrics.anonymous_waiting];
        Self {
            memory: Budget::with_gauges(limits.anonymous_memory_bytes_max.get(), clock, MEMORY_WAIT_MAX, gauges),
            login: Mutex::default(),
            logging_in: tokio::sync::Mutex::default(),
            kept_alive: Mutex::default(),
            requests: Arc::default(),
        }
    }

    pub(crate) fn admit(&self, network: IpAddr, limits: &Limits, metrics: &Metrics) -> Result<Permit, Problem> {
        let added = self.requests.lock().add(network, limits);
        metrics.anonymous_requests.with_label_values(&[added.err().unwrap_or("none")]).inc();
        added.map_err(|_| Problem::busy("too many concurrent anonymous requests"))?;
        let gauge = GaugeGuard::new(&metrics.anonymous_active, 1);
        Ok(Permit { requests: Arc::clone(&self.requests), network, _gauge: gauge })
    }

    /// Discards a token that the supernodes have rejected, as they do after a restore. Returns the request's error.
    pub(crate) fn forget_login(&self) -> Problem {
        *self.login.lock() = None;
        Problem::busy("the gateway must renew its login; repeat the request")
    }
}

impl RequestCounts {
    /// On failure, returns the label of the limit that was reached.
    fn add(&mut self, network: IpAddr, limits: &Limits) -> Result<(), &'static str> {
        if self.by_network.get(&network).is_some_and(|own| *own >= limits.anonymous_requests_per_address_max) {
            return Err("address");
        }
        if self.total >= limits.anonymous_requests_max {
            return Err("total");
        }
        self.total += 1;
        *self.by_network.entry(network).or_default() += 1;
        Ok(())
    }

    fn remove(&mut self, network: IpAddr) {
        self.total -= 1;
        if let Some(own) = self.by_network.remove(&network).filter(|own| *own > 1) {
            self.by_network.insert(network, own - 1);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.requests.lock().remove(self.network);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_requests_for_others() {
        let limits = Limits { anonymous_requests_max: 3, anonymous_requests_per_address_max: 2, ..Limits::default() };
        let ([first, second], mut counts) = ([1, 2].map(|it| IpAddr::from([192, 0, 2, it])), RequestCounts::default());
        let outcomes = [first, first, first, second, second].map(|network| counts.add(network, &limits));
        assert_eq!(outcomes, [Ok(()), Ok(()), Err("address"), Ok(()), Err("total")]);
        [first, first, second].into_iter().for_each(|network| counts.remove(network));
        assert!(counts.total == 0 && counts.by_network.is_empty());
    }
}
