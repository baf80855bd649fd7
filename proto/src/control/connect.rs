//! Opens gRPC channels to the processes of the installation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::ids::Digest;
use common::net::Network;
use common::tls::{self, Reloadable, Role};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use super::coalescing_writer::CoalescingWriter;
use super::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The process at an address is not the expected one. Retrying that address does not help.
#[derive(Debug, thiserror::Error)]
#[error("{address} is not {name} of this installation: {reason}")]
pub(crate) struct UntrustedPeer {
    address: String,
    name: String,
    reason: String,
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

/// Like [`connect`], and records the outcomes in `handshakes`.
pub(super) fn connect_recorded(
    network: &Network,
    address: &str,
    role: &Role,
    config: Reloadable<ClientConfig>,
    handshakes: Arc<Handshakes>,
) -> Result<Channel, tls::Error> {
    open(network, address, role, config, Arc::new(|_| true), handshakes)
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
    open(network, address, role, config.into(), check, Arc::default())
}

fn open(
    network: &Network,
    address: &str,
    role: &Role,
    config: Reloadable<ClientConfig>,
    check: ServerCheck,
    handshakes: Arc<Handshakes>,
) -> Result<Channel, tls::Error> {
    let reach = PeerConnector {
        network: network.clone(),
        address: address.to_owned(),
        name: tls::expected_name(role)?,
        role: role.clone(),
        config,
        is_untrusted: Arc::default(),
        check,
        handshakes,
    };
    let connector = tower::service_fn(move |_: Uri| {
        let reach = reach.clone();
        async move { reach.open().await.map(CoalescingWriter::new).map(TokioIo::new) }
    });
    // The URI only fills HTTP/2's `:authority`. The connector chooses the address and verifies the certificate.
    Ok(Endpoint::from_static("https://dbfs.internal")
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .connect_with_connector_lazy(connector))
}

#[derive(Clone)]
struct PeerConnector {
    network: Network,
    address: String,
    name: ServerName<'static>,
    role: Role,
    config: Reloadable<ClientConfig>,
    check: ServerCheck,
    /// Whether the last handshake failed because of the certificate. If so, the failure is already logged.
    is_untrusted: Arc<AtomicBool>,
    handshakes: Arc<Handshakes>,
}

impl PeerConnector {
    async fn open(self) -> Result<TlsStream<common::net::Connection>, BoxError> {
        let stream = self.network.connect(&self.address).await?;
        let name = self.name.to_str().into_owned();
        let outcome = TlsConnector::from(self.config.current()).connect(self.name, stream).await;
        let reason = match &outcome {
            Ok(stream) if is_expected(stream, &self.role, &self.check) => None,
            Ok(_) => Some("its certificate belongs to another process".to_owned()),
            Err(error) => tls::untrusted_peer(error),
        };
        let other_role = outcome.as_ref().err().and_then(tls::presented_role);
        // A client may be given the address of a chunkserver instead of a supernode as its entry point. That is normal,
        // so it is not logged as a warning.
        let is_entry = self.role == Role::Supernode && matches!(other_role, Some(Role::Chunkserver(_)));
        *self.handshakes.other_role.lock() = other_role;
        let was_untrusted = self.is_untrusted.swap(reason.is_some(), Ordering::Relaxed);
        let Some(reason) = reason else {
            self.handshakes.completed.fetch_add(u64::from(outcome.is_ok()), Ordering::Relaxed);
            return outcome.map_err(explain_wrong_port);
        };
        let error = UntrustedPeer { address: self.address, name, reason };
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
