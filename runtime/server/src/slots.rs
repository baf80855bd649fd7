//! The connection slots of a listener: the connection limits, the holder of each connection, and the eviction order.
//!
//! Invariants (P10):
//! - Unauthenticated connections, principals (authenticated users) and members of the installation have separate slots,
//!   so that no kind can starve another.
//! - If all slots of a kind are taken, the holder (an address, user or member) with the most connections loses one. A
//!   flood from one address or one user therefore evicts only its own connections.
//! - An unauthenticated connection that has sent nothing can be evicted at once, so that silent peers cannot lock
//!   others out.
//! - Among the connections of one holder, those with requests in progress are evicted last.
//!
//! The memory for requests and replies is shared in the same way (`held_bytes.rs`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::ClientHello;
use tokio::sync::Notify;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use common::ids::{Digest, UserId};
use common::net::{Connection, Listen, limit_by_descriptors};
use common::shutdown::Shutdown;
use common::time::{Clock, Instant};

mod held_bytes;

pub use held_bytes::HeldBytes;

/// File descriptors budgeted per slot. A process has two listeners with three kinds of slots each, so slots take at
/// most 6 of every 8 descriptors and 25 % remain for files.
const DESCRIPTORS_EACH: u64 = 8;
/// How long a connection is protected from eviction if it has begun its TLS handshake. Without this grace period, an
/// overloaded server would abort every handshake to admit the next one, and complete none.
const PATIENCE: Duration = Duration::from_millis(500);
/// Pause after an accept error such as "too many open files", so that the loop does not spin.
const ACCEPT_ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The connection limits of a listener. They are reduced if the process's limit on open files is low.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Connections that have not shown a valid token, grant or certificate.
    pub unauthenticated_max: usize,
    /// Connections that have shown a valid token or grant of a user. That user is called the principal.
    pub principals_max: usize,
    /// The share of `principals_max` that one principal may have, in percent.
    pub principal_share_percent: u32,
    /// Connections that have shown a certificate of the installation.
    pub members_max: usize,
    /// The memory limit for the requests and replies of each kind of connection ([`ConnectionSlot::hold`]).
    pub held_bytes_max: u64,
}

/// A listener's connection counters, for metrics. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ConnectionCounts(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    unauthenticated: AtomicU64,
    principals: AtomicU64,
    members: AtomicU64,
    evicted: AtomicU64,
    held_bytes: AtomicU64,
    refused: [AtomicU64; Refused::ALL.len()],
}

/// Why a listener refused a connection or a request, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refused {
    /// A handshake failed or took too long.
    Handshake,
    /// A request to a service for members came without a certificate.
    Certificate,
    /// A request was larger than the limit for its RPC.
    Size,
    /// The peer sent a request, or read a reply, too slowly.
    Slow,
    /// The memory for requests and replies was used up.
    Memory,
}

impl Refused {
    const ALL: [(&'static str, Refused); 5] = [
        ("handshake", Refused::Handshake),
        ("certificate", Refused::Certificate),
        ("size", Refused::Size),
        ("slow", Refused::Slow),
        ("memory", Refused::Memory),
    ];
}

impl ConnectionCounts {
    /// The open connections by kind.
    pub fn open(&self) -> [(&'static str, u64); 3] {
        let Counts { unauthenticated, principals, members, .. } = &*self.0;
        [("unauthenticated", unauthenticated), ("principal", principals), ("member", members)]
            .map(|(kind, count)| (kind, count.load(Ordering::Relaxed)))
    }

    /// The number of connections evicted since startup.
    pub fn evicted(&self) -> u64 {
        self.0.evicted.load(Ordering::Relaxed)
    }

    /// The memory used by requests and replies, in bytes.
    pub fn held_bytes(&self) -> u64 {
        self.0.held_bytes.load(Ordering::Relaxed)
    }

    /// The number of refusals since startup, by reason.
    pub fn refused(&self) -> [(&'static str, u64); 5] {
        Refused::ALL.map(|(reason, refused)| (reason, self.0.refusal_counter(refused).load(Ordering::Relaxed)))
    }
}

impl Counts {
    fn refusal_counter(&self, why: Refused) -> &AtomicU64 {
        let [handshake, certificate, size, slow, memory] = &self.refused;
        match why {
            Refused::Handshake => handshake,
            Refused::Certificate => certificate,
            Refused::Size => size,
            Refused::Slow => slow,
            Refused::Memory => memory,
        }
    }
}

/// The owner of a connection. Limits on connections and on their requests apply per holder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Holder {
    /// An unauthenticated peer, identified by its network ([`network_of`]).
    Source(IpAddr),
    /// The user whose valid token or grant the connection carried first.
    Principal(UserId),
    /// A process of the installation, by the digest of its certificate.
    Member(Digest),
    /// A gateway, by the digest of its certificate. It carries users' requests, so it uses the slots of principals.
    Gateway(Digest),
}

/// The connection slots of one listener. Clones share them.
#[derive(Clone)]
pub struct ConnectionSlots(Arc<Inner>);

struct Inner {
    clock: Clock,
    /// Closes every connection when triggered.
    closing: Shutdown,
    /// Notified when an unauthenticated connection releases its slot.
    freed: Notify,
    counts: ConnectionCounts,
    /// Guards the connections.
    state: Mutex<State>,
}

struct State {
    /// A logical clock that provides connection numbers and the timestamps of last use.
    ticks: u64,
    unauthenticated: SlotPool,
    principals: SlotPool,
    members: SlotPool,
}

/// The connections of one kind.
struct SlotPool {
    listener: &'static str,
    name: &'static str,
    count_max: usize,
    /// How many connections one holder may have.
    share: usize,
    bytes_max: u64,
    /// How many bytes one holder may have.
    bytes_share: u64,
    open: BTreeMap<u64, OpenConnection>,
    held: BTreeMap<Holder, HolderUsage>,
    /// The sum of the bytes of all connections.
    bytes: u64,
    is_saturated: bool,
}

/// The connections and memory that one holder uses.
#[derive(Default)]
struct HolderUsage {
    connections: usize,
    bytes: u64,
}

struct OpenConnection {
    holder: Holder,
    since: Instant,
    /// The peer has not begun its TLS handshake.
    is_silent: bool,
    used: u64,
    /// Whether requests are in progress on the connection.
    is_busy: Box<dyn Fn() -> bool + Send>,
    /// The memory used by its requests and replies.
    bytes: u64,
    /// How many times `bytes` has changed.
    bytes_changes: u64,
    end: Shutdown,
}

/// The slot of one connection. Dropping it frees the slot.
pub struct ConnectionSlot {
    /// The peer closed the connection before a TLS greeting, as a check of the port does. That is not a refusal.
    is_probe: AtomicBool,
    slots: ConnectionSlots,
    number: u64,
    address: String,
    end: Shutdown,
}

impl ConnectionSlots {
    /// Creates the slots of a listener. `listener` is its name in logs.
    pub fn new(listener: &'static str, limits: ConnectionLimits, counts: ConnectionCounts, clock: Clock) -> Self {
        let kind = |name, wanted, share_percent: u32| {
            let count_max = limit_by_descriptors(wanted, DESCRIPTORS_EACH);
            let bytes_max = limits.held_bytes_max;
            SlotPool {
                listener,
                name,
                count_max,
                share: (count_max.saturating_mul(share_percent as usize) / 100).max(1),
                bytes_max,
                bytes_share: bytes_max.saturating_mul(share_percent.into()) / 100,
                open: BTreeMap::new(),
                held: BTreeMap::new(),
                bytes: 0,
                is_saturated: false,
            }
        };
        let state = State {
            ticks: 0,
            unauthenticated: kind("unauthenticated", limits.unauthenticated_max, 100),
            principals: kind("principal", limits.principals_max, limits.principal_share_percent),
            members: kind("member", limits.members_max, 100),
        };
        let (closing, freed) = (Shutdown::new(), Notify::new());
        Self(Arc::new(Inner { clock, closing, freed, counts, state: Mutex::new(state) }))
    }

    /// Waits for the next connection and assigns it a slot. Returns `None` after `shutdown`. Run the handshake in a
    /// separate task, then call `accept` again.
    pub async fn accept(&self, listener: &mut dyn Listen, shutdown: &Shutdown) -> Option<(Connection, ConnectionSlot)> {
        loop {
            // Let the previous connection's task read its first bytes, so that the connection is not evicted as silent.
            tokio::task::yield_now().await;
            match shutdown.guard(listener.accept()).await? {
                Ok((stream, address)) => {
                    let slot = shutdown.guard(self.acquire(address)).await?;
                    return Some((stream, slot));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    self.0.clock.sleep(ACCEPT_ERROR_PAUSE).await;
                }
            }
        }
    }

    /// Closes every connection.
    pub fn close(&self) {
        self.0.closing.trigger();
    }

    /// Waits for a slot for an unauthenticated connection from `address`.
    pub(crate) async fn acquire(&self, address: String) -> ConnectionSlot {
        let source = Holder::Source(network_of(&address));
        loop {
            let freed = self.0.freed.notified();
            match self.try_acquire(&source) {
                Ok((number, end)) => {
                    return ConnectionSlot { is_probe: false.into(), slots: self.clone(), number, address, end };
                }
                Err(wait_max) => {
                    let _ = self.0.clock.timeout(wait_max, freed).await;
                }
            }
        }
    }

    /// Takes a slot for an unauthenticated connection. On failure, returns the time until another connection can be
    /// evicted.
    fn try_acquire(&self, source: &Holder) -> Result<(u64, Shutdown), Duration> {
        let now = self.0.clock.now();
        let mut state = self.0.state.lock();
        let kind = &mut state.unauthenticated;
        let may_go = |open: &OpenConnection| open.is_silent || now.since(open.since) >= PATIENCE;
        if !kind.has_room() && !self.0.evict(kind, 1, may_go) {
            let oldest = kind.open.values().next().map_or(PATIENCE, |open| now.since(open.since));
            return Err(PATIENCE.saturating_sub(oldest));
        }
        state.ticks += 1;
        let (number, end) = (state.ticks, self.0.closing.child());
        let open = OpenConnection {
            holder: source.clone(),
            since: now,
            is_silent: true,
            used: number,
            is_busy: Box::new(|| false),
            bytes: 0,
            bytes_changes: 0,
            end: end.clone(),
        };
        state.unauthenticated.insert(number, open);
        self.0.update_counts(&state);
        Ok((number, end))
    }
}

impl Inner {
    /// Evicts one connection of `kind` that satisfies `may_go` and whose holder has at least `held_min` connections.
    /// Picks the holder with the most connections, and within that holder prefers silent, then idle, then least
    /// recently used connections.
    fn evict(&self, kind: &mut SlotPool, held_min: usize, may_go: impl Fn(&OpenConnection) -> bool) -> bool {
        let most = kind.held.values().map(|held| held.connections).max().unwrap_or(0);
        // Return early. This case is frequent, because a connection that was denied a slot asks again with each
        // request.
        if most < held_min {
            return false;
        }
        let held = |open: &OpenConnection| kind.held_by(&open.holder);
        let candidates = || kind.open.iter().filter(|(_, open)| held(open) >= held_min && may_go(open));
        let rank = |open: &OpenConnection| (Reverse(held(open)), !open.is_silent, (open.is_busy)(), open.used);
        // Fast path: a flood of silent connections causes thousands of evictions per second. The oldest silent
        // connection is near the front of the map.
        let oldest_silent = candidates().find(|(_, open)| open.is_silent && held(open) == most);
        let first =
            oldest_silent.or_else(|| candidates().min_by_key(|(_, open)| rank(open))).map(|(number, _)| *number);
        first.is_some_and(|number| self.evict_connection(kind, number))
    }

    /// Evicts connection `number` to free its slot or memory for another connection.
    fn evict_connection(&self, kind: &mut SlotPool, number: u64) -> bool {
        let Some(evicted) = kind.remove(number) else {
            return false;
        };
        evicted.end.trigger();
        self.counts.0.evicted.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn update_counts(&self, state: &State) {
        let Counts { unauthenticated, principals, members, .. } = &*self.counts.0;
        let kinds =
            [(unauthenticated, &state.unauthenticated), (principals, &state.principals), (members, &state.members)];
        for (count, kind) in kinds {
            count.store(kind.open.len() as u64, Ordering::Relaxed);
        }
        let held = kinds.iter().map(|(_, kind)| kind.bytes).sum();
        self.counts.0.held_bytes.store(held, Ordering::Relaxed);
    }
}

impl SlotPool {
    fn insert(&mut self, number: u64, open: OpenConnection) {
        let held = self.held.entry(open.holder.clone()).or_default();
        held.connections += 1;
        held.bytes += open.bytes;
        self.bytes += open.bytes;
        self.open.insert(number, open);
    }

    fn remove(&mut self, number: u64) -> Option<OpenConnection> {
        let open = self.open.remove(&number)?;
        self.bytes -= open.bytes;
        if let Some(held) = self.held.get_mut(&open.holder) {
            held.connections -= 1;
            held.bytes -= open.bytes;
            if held.connections == 0 {
                self.held.remove(&open.holder);
            }
        }
        Some(open)
    }

    fn held_by(&self, holder: &Holder) -> usize {
        self.held.get(holder).map_or(0, |held| held.connections)
    }

    /// Whether a slot is free. Logs a message when all slots are taken. The message is not repeated until 25 % of the
    /// slots have become free, so that a flood does not fill the log.
    fn has_room(&mut self) -> bool {
        let (listener, kind, most, open) = (self.listener, self.name, self.count_max, self.open.len());
        if open >= most && !self.is_saturated {
            self.is_saturated = true;
            tracing::warn!(
                listener,
                kind,
                most,
                "connection limit reached: evicting connections of the peer with the most connections"
            );
        } else if open <= most - most.div_ceil(4) && self.is_saturated {
            self.is_saturated = false;
            tracing::info!(listener, kind, "connection slots are available again");
        }
        open < most
    }
}

impl ConnectionSlot {
    /// Runs the TLS handshake. The connection counts as silent until the peer has sent its whole first message.
    ///
    /// # Errors
    /// The connection failed, or the peer does not speak TLS.
    pub async fn accept_tls(
        &self,
        tls: Arc<ServerConfig>,
        stream: Connection,
    ) -> io::Result<Box<TlsStream<Connection>>> {
        self.accept_tls_with(|_| tls, stream).await
    }

    /// Like [`ConnectionSlot::accept_tls`], with a configuration that depends on the peer's first message.
    pub(crate) async fn accept_tls_with(
        &self,
        choose: impl FnOnce(&ClientHello<'_>) -> Arc<ServerConfig>,
        stream: Connection,
    ) -> io::Result<Box<TlsStream<Connection>>> {
        // Boxed, because the handshake buffers would otherwise enlarge every future that awaits this one.
        let handshake = async {
            let begun = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await;
            let begun = begun.inspect_err(|error| {
                self.is_probe.store(error.kind() == io::ErrorKind::UnexpectedEof, Ordering::Relaxed);
            })?;
            if let Some(open) = self.slots.0.state.lock().unauthenticated.open.get_mut(&self.number) {
                open.is_silent = false;
            }
            let tls = choose(&begun.client_hello());
            begun.into_stream(tls).await.map(Box::new)
        };
        Box::pin(handshake).await
    }

    /// Awaits `handshake`. Returns `None`, and logs the reason, if it fails, takes longer than `time_max`, or the
    /// connection is evicted.
    pub async fn handshake<T, E: Display>(
        &self,
        time_max: Duration,
        handshake: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let limited = self.slots.0.clock.timeout(time_max, handshake);
        let reason = match self.end.guard(limited).await {
            Some(Some(Ok(done))) => return Some(done),
            Some(Some(Err(_))) if self.is_probe.load(Ordering::Relaxed) => return None,
            Some(Some(Err(error))) => error.to_string(),
            Some(None) => format!("it took longer than {time_max:?}"),
            None => "evicted by another connection".to_owned(),
        };
        self.count_refused(Refused::Handshake);
        tracing::debug!(from = self.address, reason, "connection handshake failed");
        None
    }

    /// Records that the peer presented a valid token or grant of `principal`. The first principal that authenticates on
    /// a connection owns it. Returns false if no slot is available to the principal, for example because the principal
    /// has used up its share.
    pub fn admit_principal(&self, principal: UserId) -> bool {
        self.admit(Holder::Principal(principal))
    }

    /// Records that the peer proved ownership of `certificate`, which the installation issued. Returns false if no
    /// member slot is available.
    pub fn admit_member(&self, certificate: &[u8]) -> bool {
        self.admit(Holder::Member(Digest::new(*blake3::hash(certificate).as_bytes())))
    }

    /// Like [`ConnectionSlot::admit_member`], for the certificate of a gateway.
    pub fn admit_gateway(&self, certificate: &[u8]) -> bool {
        self.admit(Holder::Gateway(Digest::new(*blake3::hash(certificate).as_bytes())))
    }

    fn admit(&self, holder: Holder) -> bool {
        let inner = &self.slots.0;
        let mut state = inner.state.lock();
        let State { ticks, unauthenticated, principals, members } = &mut *state;
        *ticks += 1;
        let number = &self.number;
        if let Some(open) = principals.open.get_mut(number).or_else(|| members.open.get_mut(number)) {
            open.used = *ticks;
            return true;
        }
        let kind = if matches!(holder, Holder::Member(_)) { members } else { principals };
        let own = kind.held_by(&holder);
        let is_open = unauthenticated.open.contains_key(number);
        // Evict only from a holder that has more connections than the requester will have once admitted. Otherwise two
        // holders would keep evicting each other.
        if !is_open || own >= kind.share || !(kind.has_room() || inner.evict(kind, own + 2, |_| true)) {
            return false;
        }
        if let Some(open) = unauthenticated.remove(*number) {
            kind.insert(*number, OpenConnection { holder, is_silent: false, used: *ticks, ..open });
        }
        inner.update_counts(&state);
        inner.freed.notify_one();
        true
    }

    /// While `is_busy` returns true, the connection is evicted only after its holder's idle connections. `is_busy` must
    /// not block.
    pub fn busy_while(&self, is_busy: impl Fn() -> bool + Send + 'static) {
        if let Some(open) = self.slots.0.state.lock().connection(self.number) {
            open.is_busy = Box::new(is_busy);
        }
    }

    /// The owner of the connection.
    pub fn holder(&self) -> Holder {
        let mut state = self.slots.0.state.lock();
        let open = state.connection(self.number);
        open.map_or_else(|| Holder::Source(network_of(&self.address)), |open| open.holder.clone())
    }

    /// Counts a refused connection or request.
    pub fn count_refused(&self, why: Refused) {
        self.slots.0.counts.0.refusal_counter(why).fetch_add(1, Ordering::Relaxed);
    }

    /// All slots of the listener.
    pub(crate) fn listener(&self) -> &ConnectionSlots {
        &self.slots
    }

    /// The clock of the listener.
    pub fn clock(&self) -> &Clock {
        &self.slots.0.clock
    }

    /// Triggered when the connection must be closed.
    pub fn end(&self) -> &Shutdown {
        &self.end
    }

    /// The address from which the peer connects (`host:port`).
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl std::fmt::Debug for ConnectionSlot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ConnectionSlot({} of {})", self.number, self.address)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let inner = &self.slots.0;
        let mut state = inner.state.lock();
        if let Some(kind) = state.kind_of(self.number) {
            kind.remove(self.number);
        }
        inner.update_counts(&state);
        inner.freed.notify_one();
    }
}

/// The range of addresses that a single host might control: a whole IPv4 address, or the /64 prefix of an IPv6 address.
/// All addresses of simulated networks count as one.
pub fn network_of(address: &str) -> IpAddr {
    let address = address.parse::<SocketAddr>().map(|address| address.ip().to_canonical());
    match address {
        Ok(IpAddr::V6(address)) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        Ok(address) => address,
        Err(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests;
