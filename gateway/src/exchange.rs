//! The context of one request and its response.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, StatusCode};
use client::Client;
use common::time::{Clock, Instant};
use ipnet::IpNet;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use server::slots::ConnectionSlot;

use crate::access_log::notes::Notes;
use crate::anonymous_state::Permit;
use crate::memory::Budget;
use crate::metrics::GaugeGuard;
use crate::problem::Problem;
use crate::state::Gateway;

/// While other transfers wait for memory, the stall timeout is capped at this value.
const CONTENDED_STALL_MAX: Duration = Duration::from_secs(10);
const STALL_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// A client must read this many bytes of a response to reset the stall timer.
const READ_BYTES_MIN: u64 = 128 << 10;

#[derive(Clone)]
pub(crate) struct Exchange {
    pub(crate) gateway: Gateway,
    pub(crate) slot: Arc<ConnectionSlot>,
    /// The address of the HTTP client.
    pub(crate) address: IpAddr,
    /// The trace id of the DBFS client that was last created for this request. All servers log that client's calls
    /// under this id.
    id: Arc<Mutex<Option<String>>>,
    /// Set once the request is admitted as an anonymous one.
    pub(crate) anonymous: Option<Arc<Permit>>,
    /// The facts for the request's line in the access log.
    pub(crate) notes: Notes,
    received: Instant,
    /// The bytes that the connection has taken so far.
    written: Arc<AtomicU64>,
    _active: Arc<GaugeGuard>,
}

impl Exchange {
    pub(crate) fn new(
        gateway: &Gateway,
        slot: &Arc<ConnectionSlot>,
        written: &Arc<AtomicU64>,
        headers: &HeaderMap,
    ) -> Self {
        let peer = parse_address(slot.address()).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        Self {
            gateway: Arc::clone(gateway),
            slot: Arc::clone(slot),
            address: client_address(peer, headers, &gateway.proxies),
            id: Arc::default(),
            anonymous: None,
            notes: Notes::new(gateway.access_log.is_some()),
            received: gateway.seams.clock.now(),
            written: Arc::clone(written),
            _active: Arc::new(GaugeGuard::new(&gateway.metrics.requests_active, 1)),
        }
    }

    pub(crate) fn from_extensions(extensions: &Extensions) -> Self {
        extensions.get::<Self>().expect("the listener adds an exchange to every request").clone()
    }

    pub(crate) fn id(&self) -> String {
        self.id.lock().get_or_insert_with(|| hex::encode(self.gateway.seams.random.bytes::<16>())).clone()
    }

    /// The time since the request's headers arrived.
    pub(crate) fn elapsed(&self) -> Duration {
        self.gateway.seams.clock.now().since(self.received)
    }

    pub(crate) fn client(&self, token: Option<String>) -> Client {
        let client = self.gateway.link.read().client(token, self.address);
        *self.id.lock() = Some(client.connection().trace_id());
        client
    }

    /// The budget from which the request takes its memory.
    pub(crate) fn memory(&self) -> &Budget {
        if self.anonymous.is_some() { &self.gateway.anonymous.memory } else { &self.gateway.memory }
    }

    /// The error for a request whose `part` did not arrive within `waited`.
    pub(crate) fn explain_stall(&self, part: &str, waited: Duration) -> Problem {
        let connected = self.gateway.connectivity.check_connected_for(waited, self.gateway.seams.clock.now());
        connected.err().unwrap_or_else(|| {
            Problem::new(StatusCode::REQUEST_TIMEOUT, ErrorCode::RequestTimeout, format!("{part} arrived too slowly"))
        })
    }

    /// Awaits `work`, which depends on the HTTP client, and adds the time to `waited`. Returns `None` if the client has
    /// stalled for too long.
    pub(crate) async fn wait_for_peer<T>(&self, waited: &mut Duration, work: impl Future<Output = T>) -> Option<T> {
        let is_stalled = |waited| {
            waited >= self.gateway.config.limits.stall_timeout.get()
                || (waited >= CONTENDED_STALL_MAX && self.memory().is_contended())
        };
        wait_until_stalled(&self.gateway.seams.clock, &self.written, is_stalled, waited, work).await
    }
}

/// Awaits `work` until `is_stalled` holds for `waited`, which starts again whenever enough bytes have been `written`.
async fn wait_until_stalled<T>(
    clock: &Clock,
    written: &AtomicU64,
    is_stalled: impl Fn(Duration) -> bool,
    waited: &mut Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    let mut written_before = written.load(Ordering::Relaxed);
    while !is_stalled(*waited) {
        let begun = clock.now();
        let done = clock.timeout(STALL_CHECK_PERIOD, work.as_mut()).await;
        // Count at most one check period. A longer delay is caused by the gateway, not by the HTTP client.
        *waited += clock.now().since(begun).min(STALL_CHECK_PERIOD);
        if done.is_some() {
            return done;
        }
        let written_now = written.load(Ordering::Relaxed);
        if written_now - written_before >= READ_BYTES_MIN {
            written_before = written_now;
            *waited = Duration::ZERO;
        }
    }
    None
}

impl FromRequestParts<Gateway> for Exchange {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &Gateway) -> Result<Self, Self::Rejection> {
        Ok(Self::from_extensions(&parts.extensions))
    }
}

fn parse_address(text: &str) -> Option<IpAddr> {
    let address = text.parse().or_else(|_| text.parse::<SocketAddr>().map(|socket| socket.ip()));
    address.ok().map(|address: IpAddr| address.to_canonical())
}

/// Returns the first address that is not a trusted proxy. Checks `address`, then X-Forwarded-For from right to left.
pub(crate) fn client_address(mut address: IpAddr, headers: &HeaderMap, proxies: &[IpNet]) -> IpAddr {
    let mut hops = headers.get_all("x-forwarded-for").iter().flat_map(|value| value.as_bytes().split(|it| *it == b','));
    while proxies.iter().any(|proxy| proxy.contains(&address))
        && let Some(earlier) = hops.next_back().and_then(|hop| parse_address(str::from_utf8(hop).ok()?.trim()))
    {
        address = earlier;
    }
    address
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use common::time::ManualTime;
    use futures::FutureExt;

    use super::*;

    #[test]
    fn client_is_stalled_unless_it_reads_128_kib_within_the_timeout() {
        let seconds_until_stalled = |bytes_per_second| {
            let (time, written) = (ManualTime::default(), AtomicU64::new(1 << 30));
            let (clock, mut waited) = (time.clock(), Duration::ZERO);
            let is_stalled = |waited| waited >= Duration::from_secs(8);
            let mut waiting = pin!(wait_until_stalled(&clock, &written, is_stalled, &mut waited, pending::<()>()));
            (0..60).find(|_| {
                let has_ended = waiting.as_mut().now_or_never().is_some();
                written.fetch_add(bytes_per_second, Ordering::Relaxed);
                time.advance(Duration::from_secs(1));
                has_ended
            })
        };
        assert_eq!([0, 15 << 10, 16 << 10].map(seconds_until_stalled), [Some(8), Some(8), None]);
    }

    #[test]
    fn only_trusted_proxies_can_name_the_client() {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", "192.0.2.1, 192.0.2.2,10.0.0.2".parse().unwrap());
        let proxies = ["10.0.0.0/8".parse().unwrap()];
        let client = |peer: &str| client_address(peer.parse().unwrap(), &headers, &proxies).to_string();
        assert_eq!(client("10.0.0.1"), "192.0.2.2");
        assert_eq!(client("192.0.2.9"), "192.0.2.9");
    }
}
