//! The accept loop of the control plane.
//!
//! Invariant (P10): a slow, silent or hostile peer never delays the next connection, and clients cannot use the
//! connection slots reserved for nodes ([`ConnectionSlots`]). Handshakes and client connections run on a separate
//! runtime. With a single runtime, all tasks would share a queue, and a heartbeat would wait behind a flood of client
//! requests.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::slots::{ConnectionCounts, ConnectionLimits, ConnectionSlot, ConnectionSlots, Refused};
use common::net::{Connection, Listen, move_to_runtime};
use common::shutdown::Shutdown;
use common::task;
use common::time::{Clock, Instant};
use common::tls::{self, Reloadable};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use proto::control::{CONNECTION_WINDOW_BYTES, CoalescingWriter, STREAM_WINDOW_BYTES, tunnel};
use rustls::server::ClientHello;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio_rustls::server::TlsStream;
use tonic::transport::server::{Connected, Server};

use super::peer::Peer;
use super::relay::{self, Relay};
use super::revoked_keys::RevokedKeys;
use super::routes::Routes;

/// How many connections may be queued for the gRPC server after their handshake.
const ACCEPTED_WAITING_MAX: usize = 64;
/// A gateway's connection carries the calls of all its users, so its limit on concurrent calls is multiplied by this
/// factor. One user's calls then wait in the server's fair queues, instead of blocking other users' calls at the
/// gateway.
const GATEWAY_CALLS_FACTOR: u32 = 32;
/// Minimum interval between log messages about callers with an untrusted certificate.
const UNTRUSTED_LOG_PERIOD: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection is closed if its peer reads none of its pending replies for this long (detection may take twice as
/// long). The timeout is longer than any request, so a slow handler cannot trigger it.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

common::settings! {
    /// Limits of one control server.
    #[derive(Clone, Debug)]
    pub struct Limits {
        /// Concurrent connections.
        pub connections: ConnectionLimits = ConnectionLimits {
            unauthenticated_max: 512,
            principals_max: 4096,
            principal_share_percent: 75,
            members_max: 1024,
            held_bytes_max: 128 << 20,
        },
        /// Counts the connections.
        pub counts: ConnectionCounts = ConnectionCounts::default(),
        /// How long a handshake may take.
        pub handshake_timeout: Duration = Duration::from_secs(5),
        /// Concurrent calls on one connection. Further calls wait at the client, where they cost the server nothing. If
        /// the server accepted them all, every other caller would wait behind their tasks.
        pub calls_per_connection_max: u32 = 128,
        /// How long a connection accepts new calls. The peer then reconnects, so that both sides use their current
        /// certificates and trust roots.
        pub connection_age_max: Duration = Duration::from_secs(50 * 60),
        /// How long running calls may continue after the shutdown signal.
        pub shutdown_grace: Duration = Duration::from_secs(5),
    }
}

/// Serves `routes` on `listener` until `shutdown` is triggered; then running calls have `shutdown_grace` to end.
/// Requests carry their [`Peer`] among their extensions. Gateways and callers without a certificate are served on the
/// `clients` runtime, all others on the current runtime.
///
/// # Errors
/// The server failed; the listener is closed.
pub async fn serve(
    listener: Box<dyn Listen>,
    tls: Reloadable,
    routes: Routes,
    clients: Handle,
    shutdown: Shutdown,
    clock: Clock,
    limits: Limits,
) -> Result<(), tonic::transport::Error> {
    let mut servers = JoinSet::new();
    let mut start_server = |runtime: &Handle, calls_factor: u32| {
        let calls_per_connection_max = limits.calls_per_connection_max.saturating_mul(calls_factor);
        let limits = Limits { calls_per_connection_max, ..limits.clone() };
        let (ready, accepted) = mpsc::channel(ACCEPTED_WAITING_MAX);
        servers.spawn_on(task::boxed(serve_accepted(accepted, routes.clone(), shutdown.clone(), limits)), runtime);
        ready
    };
    let acceptor = Acceptor {
        tls,
        relay: routes.relay.clone(),
        revoked_keys: routes.revoked_keys.clone(),
        clock: clock.clone(),
        handshake_timeout: limits.handshake_timeout,
        clients: start_server(&clients, 1),
        gateways: start_server(&clients, GATEWAY_CALLS_FACTOR),
        members: start_server(&Handle::current(), 1),
        members_runtime: Handle::current(),
        untrusted_logged: Mutex::default(),
    };
    let slots = ConnectionSlots::new("control", limits.connections, limits.counts, clock.clone());
    let accepting = clients.spawn(task::boxed(accept_until(listener, slots.clone(), acceptor, shutdown.clone())));
    let serving = async {
        while let Some(ended) = servers.join_next().await {
            match ended.map_err(JoinError::try_into_panic) {
                Ok(outcome) => outcome?,
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                // The task's runtime has shut down.
                Err(Err(_)) => break,
            }
        }
        Ok(())
    };
    let overdue = async {
        shutdown.triggered().await;
        clock.sleep(limits.shutdown_grace).await;
    };
    let outcome = tokio::select! {
        outcome = serving => outcome,
        () = overdue => Ok(()),
    };
    accepting.abort();
    // Wait for the task, so that the listener is closed and the next server can bind the address.
    let _ = accepting.await;
    slots.close();
    outcome
}

/// Runs a gRPC server for the `accepted` connections.
async fn serve_accepted(
    mut accepted: mpsc::Receiver<AcceptedConnection>,
    routes: Routes,
    shutdown: Shutdown,
    limits: Limits,
) -> Result<(), tonic::transport::Error> {
    let incoming = stream::poll_fn(move |context| accepted.poll_recv(context)).map(Ok::<_, io::Error>);
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits.calls_per_connection_max)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_connection_age(limits.connection_age_max)
        .serve_with_incoming_shutdown(routes, incoming, shutdown.triggered())
        .await
}

struct Acceptor {
    tls: Reloadable,
    relay: Option<Arc<Relay>>,
    revoked_keys: RevokedKeys,
    clock: Clock,
    handshake_timeout: Duration,
    clients: mpsc::Sender<AcceptedConnection>,
    gateways: mpsc::Sender<AcceptedConnection>,
    members: mpsc::Sender<AcceptedConnection>,
    members_runtime: Handle,
    /// The time of the last log message about a caller with an untrusted certificate.
    untrusted_logged: Mutex<Option<Instant>>,
}

async fn accept_until(mut listener: Box<dyn Listen>, slots: ConnectionSlots, acceptor: Acceptor, shutdown: Shutdown) {
    let acceptor = Arc::new(acceptor);
    while let Some((stream, slot)) = slots.accept(listener.as_mut(), &shutdown).await {
        let (acceptor, shutdown) = (Arc::clone(&acceptor), shutdown.clone());
        task::spawn(async move { shutdown.guard(acceptor.admit(stream, slot)).await });
    }
}

impl Acceptor {
    async fn handshake(
        &self,
        stream: Connection,
        slot: &ConnectionSlot,
        allows_tunnel: bool,
    ) -> Option<Box<TlsStream<Connection>>> {
        let config = self.tls.current();
        let choose = |hello: &ClientHello<'_>| if allows_tunnel { relay::config_for(hello, config) } else { config };
        let handshake = async {
            let accepted = slot.accept_tls_with(choose, stream).await;
            accepted.inspect_err(|error| self.log_untrusted(slot.address(), error))
        };
        slot.handshake(self.handshake_timeout, handshake).await
    }

    /// Returns the TLS session with the caller, which may arrive inside a tunnel. Returns `None` if the connection
    /// failed, or was a tunnel to another member.
    async fn open_session(
        &self,
        stream: Connection,
        slot: ConnectionSlot,
    ) -> Option<(Box<TlsStream<Connection>>, ConnectionSlot)> {
        let stream = self.handshake(stream, &slot, self.relay.is_some()).await?;
        if stream.get_ref().1.alpn_protocol() != Some(tunnel::ALPN) {
            return Some((stream, slot));
        }
        let (stream, slot) = Box::pin(self.relay.as_ref()?.serve(stream, slot)).await?;
        Some((self.handshake(stream, &slot, false).await?, slot))
    }

    async fn admit(&self, stream: Connection, slot: ConnectionSlot) {
        let Some((mut stream, slot)) = self.open_session(stream, slot).await else {
            return;
        };
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificates: Arc<[_]> = shown.iter().map(|shown| shown.clone().into_owned()).collect();
        let slot = Arc::new(slot);
        let peer = Peer::new(Arc::clone(&certificates), Arc::clone(&slot), self.revoked_keys.clone());
        let server = match certificates.first() {
            None => &self.clients,
            Some(own) if !peer.is_internal() => {
                if !slot.admit_gateway(own) {
                    return;
                }
                &self.gateways
            }
            Some(own) => {
                if !slot.admit_member(own) || move_to_runtime(stream.get_mut().0, &self.members_runtime).is_err() {
                    return;
                }
                &self.members
            }
        };
        let accepted =
            AcceptedConnection { stream: CoalescingWriter::new(stream), end: Box::pin(wait_for_close(slot)), peer };
        // The receiver is dropped when the server has ended.
        let _ = server.send(accepted).await;
    }

    /// Logs a warning about a caller whose certificate belongs to another installation.
    fn log_untrusted(&self, from: &str, error: &io::Error) {
        let Some(reason) = tls::untrusted_peer(error) else {
            return;
        };
        let now = self.clock.now();
        let mut logged = self.untrusted_logged.lock();
        if logged.is_none_or(|last| now.since(last) >= UNTRUSTED_LOG_PERIOD) {
            *logged = Some(now);
            tracing::warn!(from, reason, "refused a process with an untrusted certificate");
        }
    }
}

/// Returns when the connection is evicted, or when its peer stops reading replies.
async fn wait_for_close(slot: Arc<ConnectionSlot>) {
    if slot.end().guard(slot.stalls(REPLY_TIMEOUT)).await.is_some() {
        slot.count_refused(Refused::Slow);
        tracing::debug!(from = slot.address(), "closed a connection whose peer does not read replies");
    }
}

/// A connection after its handshake. It keeps its slot until it is closed and its requests have completed.
struct AcceptedConnection {
    stream: CoalescingWriter<Box<TlsStream<Connection>>>,
    peer: Peer,
    /// Resolves when the connection has to end ([`wait_for_close`]).
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Connected for AcceptedConnection {
    type ConnectInfo = Peer;
    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AcceptedConnection {
    /// Fails once the connection has to end. The server then drops the connection.
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.end.as_mut().poll(context).is_pending() {
            return Ok(());
        }
        // Replace the future, because a completed future must not be polled again.
        self.end = Box::pin(std::future::ready(()));
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
