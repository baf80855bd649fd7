//! Whether one node can be reached, as all connections of a pool to that node see it.
//!
//! A network that drops packets leaves open connections silent, and so does a node that is merely slow. A new
//! connection (a probe) tells the two apart. A link is *broken* from the time that a probe fails while no byte
//! arrives from the node, until a new connection reaches the node.
//!
//! Invariant (P10, P16): at most one probe per link runs at a time. It runs in the background, so no request has to
//! wait to find out that a link is still broken.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::ids::NodeId;
use common::net::Pending;
use common::task;
use common::time::{Clock, Instant};
use parking_lot::Mutex;

use super::activity::Activity;
use super::error::Error;

/// How long a node may be silent during a request before it is probed. PROGRESS frames come more often.
const SILENCE_MAX: Duration = Duration::from_millis(1250);
/// How long an open connection may be silent on a broken link. A congested link can fail probes and still carry data.
const BROKEN_SILENCE_MAX: Duration = Duration::from_secs(4);
/// How often a waiting request checks whether its link is broken.
const CHECK_PERIOD: Duration = Duration::from_millis(250);
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// After this many failed probes in a row, a link is broken even if bytes still arrive. A stateful firewall blocks only
/// new connections.
const FAILED_PROBES_MAX: u32 = 3;
/// An unused link is forgotten after this time, because its node may have been retired or have a new address.
const UNUSED_MAX: Duration = Duration::from_secs(300);
/// `ENFILE` and `EMFILE`.
const OUT_OF_DESCRIPTORS: [i32; 2] = [23, 24];

/// The evidence that a link is broken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// When the link was found broken.
    pub since: Instant,
    /// When the latest failed probe began.
    pub probed: Instant,
}

/// Opens a new connection to the node, and closes it.
type Probe = Box<dyn Fn() -> Pending<'static, Result<(), Error>> + Send + Sync>;

pub(super) struct Link {
    node: NodeId,
    pub(super) address: String,
    clock: Clock,
    probe: Probe,
    /// Changes whenever bytes arrive from the node, on any connection.
    received: Arc<AtomicU64>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    outage: Option<Outage>,
    /// When the latest outage was found, even if it is over.
    last_broken: Option<Instant>,
    used: Instant,
    is_probing: bool,
}

impl Link {
    pub(super) fn new(node: NodeId, address: String, clock: Clock, probe: Probe) -> Arc<Self> {
        let state = State { used: clock.now(), ..State::default() };
        Arc::new(Self { node, address, clock, probe, received: Arc::default(), state: Mutex::new(state) })
    }

    pub(super) fn record_use(&self) {
        self.state.lock().used = self.clock.now();
    }

    pub(super) fn is_unused(&self) -> bool {
        self.clock.now().since(self.state.lock().used) > UNUSED_MAX
    }

    pub(super) fn outage(&self) -> Option<Outage> {
        self.state.lock().outage
    }

    /// Whether the link broke after `opened`. A connection from that time may stay in TCP's retransmission backoff long
    /// after the link has healed.
    pub(super) fn broke_after(&self, opened: Instant) -> bool {
        self.state.lock().last_broken.is_some_and(|broken| broken > opened)
    }

    /// Counts the bytes that a connection receives as signs of life.
    pub(super) fn count_reads(&self, activity: &Activity) {
        activity.add_reads_to(Arc::clone(&self.received));
    }

    pub(super) fn received_bytes(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Awaits a request's attempt to connect. A failure only starts a probe, which has more patience.
    pub(super) async fn connect<T>(self: &Arc<Self>, attempt: Pending<'_, Result<T, Error>>) -> Result<T, Error> {
        let outcome = attempt.await;
        match &outcome {
            Ok(_) => self.record_contact(),
            Err(error) if is_unreachable(error) => self.start_probing(),
            Err(_) => {}
        }
        outcome
    }

    /// Probes the node in the background until it answers.
    pub(super) fn start_probing(self: &Arc<Self>) {
        let was_probing = std::mem::replace(&mut self.state.lock().is_probing, true);
        if !was_probing {
            task::spawn(probe_until_reachable(Arc::downgrade(self)));
        }
    }

    /// Runs beside an attempt to connect, and returns once the link is broken. It waits briefly even then, so that a
    /// node that is back can be used at once.
    pub(super) async fn wait_until_broken(self: &Arc<Self>) -> Error {
        let began = self.clock.now();
        loop {
            self.clock.sleep(CHECK_PERIOD).await;
            if self.outage().is_some() {
                return self.error();
            }
            if self.clock.now().since(began) >= SILENCE_MAX {
                self.start_probing();
            }
        }
    }

    fn record_contact(&self) {
        self.received.fetch_add(1, Ordering::Relaxed);
        self.state.lock().outage = None;
    }

    fn record_outage(&self, probed: Instant) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let known = state.outage.unwrap_or(Outage { since: now, probed });
        state.outage = Some(Outage { since: known.since, probed: probed.max(known.probed) });
        state.last_broken = Some(known.since);
    }

    fn error(&self) -> Error {
        let source = io::Error::new(ErrorKind::TimedOut, "it does not answer new connections");
        Error::Connect { node: self.node, address: self.address.clone(), source }
    }
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Link(node {} at {})", self.node, self.address)
    }
}

/// Runs beside a request: probes the node whenever it is silent, and returns once the link is both silent and broken.
/// Never returns without a link. A request that is not reading receives the waiting bytes in `before_check`.
pub(super) async fn watch(link: Option<&Arc<Link>>, before_check: impl Fn()) -> Error {
    let Some(link) = link else {
        return std::future::pending().await;
    };
    let clock = &link.clock;
    loop {
        let received = link.received_bytes();
        let silent_since = clock.now();
        clock.sleep(SILENCE_MAX).await;
        before_check();
        while link.received_bytes() == received {
            let is_long = clock.now().since(silent_since) >= BROKEN_SILENCE_MAX;
            if is_long && link.outage().is_some() {
                return link.error();
            }
            link.record_use();
            link.start_probing();
            clock.sleep(CHECK_PERIOD).await;
            before_check();
        }
    }
}

async fn probe_until_reachable(link: Weak<Link>) {
    let mut failures = 0;
    while let Some(link) = link.upgrade() {
        let clock = &link.clock;
        let began = clock.now();
        let received = link.received_bytes();
        let has_failed = (link.probe)().await.is_err_and(|error| is_unreachable(&error));
        failures = if has_failed { failures + 1 } else { 0 };
        if !has_failed {
            link.record_contact();
        } else if link.received_bytes() == received || failures >= FAILED_PROBES_MAX {
            link.record_outage(began);
        }
        clock.sleep(PROBE_PAUSE).await;
        if !has_failed || link.is_unused() {
            let mut state = link.state.lock();
            state.outage = None;
            state.is_probing = false;
            return;
        }
    }
}

/// Whether a failure to connect lies with the path. A node that rejects or closes the connection was reached.
fn is_unreachable(error: &Error) -> bool {
    let Error::Connect { source, .. } = error else {
        return matches!(error, Error::Timeout { .. } | Error::WrongNode { .. });
    };
    let was_reached = matches!(
        source.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::InvalidData
    );
    !was_reached && !source.raw_os_error().is_some_and(|code| OUT_OF_DESCRIPTORS.contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_handshake_breaks_a_link_only_if_the_probe_cannot_reach_the_node() {
        let node = NodeId::new(1);
        for (kind, is_broken) in [(ErrorKind::UnexpectedEof, false), (ErrorKind::TimedOut, true)] {
            let failure = move || Error::Connect { node, address: String::new(), source: kind.into() };
            let probe: Probe = Box::new(move || Box::pin(async move { Err(failure()) }));
            let link = Link::new(node, String::new(), Clock::real(), probe);
            let slow = Error::Timeout { node, what: "answer a new connection", limit: Duration::ZERO };
            link.connect::<()>(Box::pin(async { Err(slow) })).await.unwrap_err();
            while link.received_bytes() == 0 && link.outage().is_none() {
                tokio::task::yield_now().await;
            }
            assert_eq!(link.outage().is_some(), is_broken, "{kind}");
        }
    }
}
