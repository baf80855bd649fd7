//! A network that silently drops one process's traffic to chosen addresses, on open and on new connections.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use common::net::{Connection, Listen, Network, Pending, Transport};
use common::time::Clock;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// As in [`Network::connect`].
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses that one process cannot reach. Clones share them.
#[derive(Clone, Default)]
pub struct Firewall(Arc<Mutex<BTreeSet<String>>>);

impl Firewall {
    /// Puts the connections that `network` opens behind this firewall.
    pub fn network(&self, network: Network) -> Network {
        Network::from_transport(Arc::new(FilteredTransport { network, firewall: self.clone() }))
    }

    pub fn block(&self, address: &str) {
        self.0.lock().insert(address.to_owned());
    }

    /// Ends all blocks. A connection that has lost bytes stays silent, as in a long retransmission backoff.
    pub fn open(&self) {
        self.0.lock().clear();
    }

    fn blocks(&self, address: &str) -> bool {
        self.0.lock().contains(address)
    }
}

struct FilteredTransport {
    network: Network,
    firewall: Firewall,
}

impl Transport for FilteredTransport {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(self.network.bind(address))
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            if self.firewall.blocks(address) {
                Clock::real().sleep(CONNECT_TIMEOUT).await;
                return Err(io::ErrorKind::TimedOut.into());
            }
            let stream = FilteredStream {
                stream: self.network.connect(address).await?,
                address: address.to_owned(),
                firewall: self.firewall.clone(),
                has_lost_bytes: false,
            };
            Ok(Box::new(stream) as Connection)
        })
    }
}

struct FilteredStream {
    stream: Connection,
    address: String,
    firewall: Firewall,
    has_lost_bytes: bool,
}

impl AsyncRead for FilteredStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.has_lost_bytes {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for FilteredStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.has_lost_bytes || self.firewall.blocks(&self.address) {
            self.has_lost_bytes = true;
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
