//! A caller's connections to one server: the direct one, and a tunnel for the time in which that one fails.
//!
//! Invariant (P10): a link keeps at most one connection or dial of each kind, which all calls share. A dial runs in its
//! own task, so a slow server is eventually connected even if no call waits that long.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::task;
use common::time::{Clock, Instant};
use futures::future::{BoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::connect::{Handshakes, PeerConnector};
use super::unary::send_encoded;

/// How long a dial runs alone before alternatives are dialed too.
pub(super) const HEAD_START: Duration = Duration::from_millis(250);
/// While calls use a tunnel, the direct path is dialed at most this often.
const DIRECT_RETRY_PERIOD: Duration = Duration::from_secs(2);
/// A tunnel that failed to open is dialed at most this often, because it costs the relays a handshake each.
const TUNNEL_RETRY_PERIOD: Duration = Duration::from_secs(1);
/// Calls share a ping that is younger than this.
const PING_SHARED_FOR: Duration = Duration::from_millis(500);
/// No server has this service, so servers of every release answer `UNIMPLEMENTED` at once, without queueing.
const PING_PATH: &str = "/dbfs.Ping/Ping";

/// The outcome of a dial.
pub(super) type Dialed = Result<Arc<Path>, Status>;

/// Work for which several calls can wait.
#[derive(Clone)]
pub(super) struct SharedWork<T> {
    pub(super) begun: Instant,
    pub(super) outcome: Shared<BoxFuture<'static, T>>,
}

/// An established connection, direct or through a tunnel.
pub(super) struct Path {
    pub(super) channel: Channel,
    ping: Mutex<Option<SharedWork<bool>>>,
}

impl Path {
    /// Resolves to whether the server answers on this connection. The caller limits the time.
    pub(super) fn ping(&self, now: Instant) -> Shared<BoxFuture<'static, bool>> {
        let mut ping = self.ping.lock();
        ping.take_if(|ping| now.since(ping.begun) >= PING_SHARED_FOR);
        let send = || {
            let reply = send_encoded(self.channel.clone(), PING_PATH, Request::new(Bytes::new()));
            let is_answered = reply.map(|reply| reply.is_err_and(|status| status.code() == Code::Unimplemented));
            SharedWork { begun: now, outcome: is_answered.boxed().shared() }
        };
        ping.get_or_insert_with(send).outcome.clone()
    }
}

type Dial = SharedWork<Dialed>;

impl Dial {
    fn start(now: Instant, connecting: BoxFuture<'static, Result<Channel, Status>>) -> Self {
        let dialing = async move { connecting.await.map(|channel| Arc::new(Path { channel, ping: Mutex::default() })) };
        let outcome = dialing.boxed().shared();
        task::spawn(outcome.clone());
        Self { begun: now, outcome }
    }

    fn path(&self) -> Option<Arc<Path>> {
        self.outcome.peek()?.as_ref().ok().cloned()
    }

    fn has_failed(&self) -> bool {
        matches!(self.outcome.peek(), Some(Err(_)))
    }
}

pub(super) struct Link {
    connector: PeerConnector,
    clock: Clock,
    dials: Mutex<Dials>,
}

#[derive(Default)]
struct Dials {
    direct: Option<Dial>,
    tunnel: Option<Dial>,
}

impl Link {
    pub(super) fn new(connector: PeerConnector, clock: Clock) -> Self {
        Self { connector, clock, dials: Mutex::default() }
    }

    pub(super) fn handshakes(&self) -> &Handshakes {
        &self.connector.handshakes
    }

    /// The number of completed handshakes. An increase proves that the server is alive.
    pub(super) fn handshake_count(&self) -> u64 {
        self.handshakes().completed.load(Ordering::Relaxed)
    }

    /// The connection to use, if there is one. If it is a tunnel, the direct path is dialed in the background, and
    /// replaces the tunnel once it works.
    pub(super) fn established(&self) -> Option<Arc<Path>> {
        let mut dials = self.dials.lock();
        if let Some(direct) = dials.direct.as_ref().and_then(Dial::path) {
            dials.tunnel = None;
            return Some(direct);
        }
        let tunnel = dials.tunnel.as_ref()?.path()?;
        let is_due = dials.direct.as_ref().is_none_or(|dial| self.clock.now().since(dial.begun) >= DIRECT_RETRY_PERIOD);
        drop(dials);
        if is_due {
            self.dial_direct();
        }
        Some(tunnel)
    }

    /// Dials the server, unless a direct connection is established or being dialed.
    pub(super) fn dial_direct(&self) -> SharedWork<Dialed> {
        let mut dials = self.dials.lock();
        dials.direct.take_if(|dial| dial.has_failed());
        dials.direct.get_or_insert_with(|| Dial::start(self.clock.now(), self.connector.connect(None))).clone()
    }

    /// Like [`Link::dial_direct`], through one of `relays`, which are in order of preference.
    pub(super) fn dial_tunnel(&self, relays: Vec<String>) -> SharedWork<Dialed> {
        let now = self.clock.now();
        let mut dials = self.dials.lock();
        dials.tunnel.take_if(|dial| dial.has_failed() && now.since(dial.begun) >= TUNNEL_RETRY_PERIOD);
        let start = || Dial::start(now, race_relays(self.connector.clone(), relays, self.clock.clone()).boxed());
        dials.tunnel.get_or_insert_with(start).clone()
    }

    /// Whether the server answers on a direct connection. The caller limits the time.
    pub(super) async fn answers_directly(&self) -> bool {
        let Ok(path) = self.dial_direct().outcome.await else { return false };
        path.ping(self.clock.now()).await
    }

    /// Drops `path`, so that the next call dials instead of waiting for a dead connection to time out. Calls in flight
    /// on it continue.
    pub(super) fn discard(&self, path: &Arc<Path>) {
        let mut dials = self.dials.lock();
        let Dials { direct, tunnel } = &mut *dials;
        for dial in [direct, tunnel] {
            dial.take_if(|dial| dial.path().is_some_and(|own| Arc::ptr_eq(&own, path)));
        }
    }
}

/// Returns the first tunnel that opens. Dials the next relay when one fails or has had its head start.
async fn race_relays(connector: PeerConnector, relays: Vec<String>, clock: Clock) -> Result<Channel, Status> {
    let mut dials = FuturesUnordered::new();
    for relay in relays {
        dials.push(connector.connect(Some(relay)));
        if let Some(Some(Ok(channel))) = clock.timeout(HEAD_START, dials.next()).await {
            return Ok(channel);
        }
    }
    while let Some(outcome) = dials.next().await {
        if outcome.is_ok() {
            return outcome;
        }
    }
    Err(Status::unavailable("no member forwards the connection"))
}
