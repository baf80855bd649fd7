//! Opens gRPC channels to the processes of the installation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use common::ids::Digest;
use common::net::Network;
use common::tls::{self, Reloadable, Role};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};

use super::coalescing_writer::CoalescingWriter;
use super::tunnel::{self, Header};
use super::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The process at an address is not the expected one. Retrying that address does not help.
#[derive(Debug, thiserror::Error)]
#[error("{address} is not {name} of this installation: {reason}")]
pub(crate) struct UntrustedPeer {
    address: String,
    name: String,
    reason: String,
    /// The certificate is that of a gateway.
    pub(crate) is_gateway: bool,
}

/// Timeout for the TCP connection and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides whether a server is the expected process, given the digest of its public key ([`tls::key_of`]).
pub type ServerCheck = Arc<dyn Fn(Digest) -> bool + Send + Sync>;

/// Opens a channel to the process of `role` at `address` (`host:port`). The channel connects at the first call, and
/// reconnects after a lost connection. While it cannot connect, calls fail with `UNAVAILABLE`. If the cause is an
/// unexpected certificate, that status converts to an [`RpcError`](crate::error::RpcError) of kind `Denied`. Must be
/// called inside a tokio runtime, which then runs the channel.
///
/// `config` comes from [`common::tls::Identity::client_config`] (between nodes) or [`common::tls::client_config`]
/// (clients), with [`common::tls::ALPN_CONTROL`]. Each new connection uses the current value of `config`.
///
/// # Errors
/// The role's cluster name is not valid in a certificate.
pub fn connect(
    network: &Network,
    address: &str,
    role: &Role,
    config: impl Into<Reloadable<ClientConfig>>,
) -> Result<Channel, tls::Error> {
    connect_to_key(network, address, role, config, Arc::new(|_| true))
}

/// The outcomes of a channel's handshakes.
#[derive(Default)]
pub(super) struct Handshakes {
    /// How many succeeded.
    pub(super) completed: AtomicU64,
    /// The server's role, if the last handshake failed because a different role was expected.
    pub(super) other_role: Mutex<Option<Role>>,
}

/// Like [`connect`], but accepts only a process whose public key passes `check`. Every new connection of the channel is
/// checked.
pub fn connect_to_key(
    network: &Network,
    address: &str,
    role: &Role,
    config: impl Into<Reloadable<ClientConfig>>,
    check: ServerCheck,
) -> Result<Channel, tls::Error> {
    let connector = PeerConnector::new(network, address, role, config.into(), check)?;
    Ok(endpoint().connect_with_connector_lazy(connector))
}

fn endpoint() -> Endpoint {
    // The URI only fills HTTP/2's `:authority`. The connector chooses the address and verifies the certificate.
    Endpoint::from_static("https://dbfs.internal")
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
}

/// Opens the connections of a channel.
#[derive(Clone)]
pub(super) struct PeerConnector {
    network: Network,
    address: String,
    /// The member that forwards the connections, if they are not direct.
    relay: Option<String>,
    name: ServerName<'static>,
    role: Role,
    config: Reloadable<ClientConfig>,
    check: ServerCheck,
    /// Whether the last handshake failed because of the certificate. If so, the failure is already logged.
    is_untrusted: Arc<AtomicBool>,
    pub(super) handshakes: Arc<Handshakes>,
}

impl tower::Service<Uri> for PeerConnector {
    type Response = TokioIo<CoalescingWriter<TlsStream<common::net::Connection>>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { Ok(TokioIo::new(CoalescingWriter::new(connector.open().await?))) })
    }
}

impl PeerConnector {
    pub(super) fn new(
        network: &Network,
        address: &str,
        role: &Role,
        config: Reloadable<ClientConfig>,
        check: ServerCheck,
    ) -> Result<Self, tls::Error> {
        Ok(Self {
            network: network.clone(),
            address: address.to_owned(),
            relay: None,
            name: tls::expected_name(role)?,
            role: role.clone(),
            config,
            is_untrusted: Arc::default(),
            check,
            handshakes: Arc::default(),
        })
    }

    /// Opens a channel, through `relay` if one is given, and waits until it is connected.
    pub(super) fn connect(&self, relay: Option<String>) -> BoxFuture<'static, Result<Channel, Status>> {
        let connector = Self { relay, ..self.clone() };
        Box::pin(async move {
            endpoint().connect_with_connector(connector).await.map_err(|error| Status::from_error(Box::new(error)))
        })
    }

    async fn open(self) -> Result<TlsStream<common::net::Connection>, BoxError> {
        let stream = match &self.relay {
            None => self.network.connect(&self.address).await?,
            Some(relay) => {
                tracing::debug!(address = self.address, relay, "connecting through another member");
                let header = Header::To(self.address.clone());
                tunnel::open(&self.network, relay, &self.role, &self.config.current(), &header).await?
            }
        };
        let name = self.name.to_str().into_owned();
        let outcome = TlsConnector::from(self.config.current()).connect(self.name, stream).await;
        let reason = match &outcome {
            Ok(stream) if is_expected(stream, &self.role, &self.check) => None,
            Ok(_) => Some("its certificate belongs to another process".to_owned()),
            Err(error) => tls::untrusted_peer(error),
        };
        let other_role = outcome.as_ref().err().and_then(tls::presented_role);
        let is_gateway = other_role == Some(Role::Gateway);
        // A client may be given the address of a chunkserver instead of a supernode as its entry point. That is normal,
        // so it is not logged as a warning.
        let is_entry = self.role == Role::Supernode && matches!(other_role, Some(Role::Chunkserver(_)));
        *self.handshakes.other_role.lock() = other_role;
        let was_untrusted = self.is_untrusted.swap(reason.is_some(), Ordering::Relaxed);
        let Some(reason) = reason else {
            self.handshakes.completed.fetch_add(u64::from(outcome.is_ok()), Ordering::Relaxed);
            return outcome.map_err(explain_wrong_port);
        };
        let error = UntrustedPeer { address: self.address, name, reason, is_gateway };
        if !was_untrusted && !is_entry {
            tracing::warn!(%error, "a process is not trusted");
        }
        Err(error.into())
    }
}

/// If a gRPC client connects to a node's data port by mistake, it gets a TLS alert. This function replaces that alert
/// with a message that explains the mistake.
fn explain_wrong_port(error: std::io::Error) -> BoxError {
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::NoApplicationProtocol)) => {
            "this is not a control port; use an address from the CONTROL column of `dbfs node ls`".into()
        }
        _ => error.into(),
    }
}

fn is_expected(stream: &TlsStream<common::net::Connection>, role: &Role, check: &ServerCheck) -> bool {
    let shown = stream.get_ref().1.peer_certificates();
    let public_key = shown.and_then(<[_]>::first).and_then(tls::key_of);
    tls::peer_has_role(shown, role) && public_key.is_some_and(|public_key| check(public_key))
}
