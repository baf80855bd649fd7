//! A process's interface to the simulated network.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use common::net::{Connection, Listen, Pending, Transport};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::host::HostId;
use crate::network::{Endpoint, Network, Packet};

/// The same limit as for real connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub fn address_of(host: HostId) -> String {
    format!("h{host}:1")
}

pub fn host_at(address: &str) -> HostId {
    address.trim_start_matches('h').trim_end_matches(":1").parse().unwrap()
}

#[derive(Clone)]
pub struct Interface {
    pub host: HostId,
    pub network: Arc<Mutex<Network>>,
}

impl Interface {
    fn socket(&self, endpoint: Endpoint) -> Socket {
        Socket { network: Arc::clone(&self.network), endpoint, unread: Bytes::new(), is_at_end: false }
    }
}

impl Transport for Interface {
    fn bind<'a>(&'a self, _address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        let listener = Listener { backlog: self.network.lock().listen(self.host), interface: self.clone() };
        Box::pin(async { Ok(Box::new(listener) as Box<dyn Listen>) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            let mut socket = self.socket(self.network.lock().connect(self.host, host_at(address)));
            if tokio::time::timeout(CONNECT_TIMEOUT, socket.endpoint.arrived.recv()).await? != Some(Packet::SynAck) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            socket.send(Packet::Ack)?;
            Ok(Box::new(socket) as Connection)
        })
    }
}

struct Listener {
    interface: Interface,
    backlog: UnboundedReceiver<Endpoint>,
}

impl Listen for Listener {
    fn accept(&mut self) -> Pending<'_, io::Result<(Connection, String)>> {
        Box::pin(async {
            let endpoint = self.backlog.recv().await.unwrap();
            let from = address_of(endpoint.end.remote);
            Ok((Box::new(self.interface.socket(endpoint)) as Connection, from))
        })
    }

    fn address(&self) -> String {
        address_of(self.interface.host)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        while let Ok(endpoint) = self.backlog.try_recv() {
            self.interface.network.lock().close(endpoint.end);
        }
    }
}

struct Socket {
    network: Arc<Mutex<Network>>,
    endpoint: Endpoint,
    unread: Bytes,
    is_at_end: bool,
}

impl Socket {
    fn send(&self, packet: Packet) -> io::Result<()> {
        if self.endpoint.arrived.is_closed() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.network.lock().send(self.endpoint.end, packet);
        Ok(())
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while self.unread.is_empty() && !self.is_at_end {
            match ready!(self.endpoint.arrived.poll_recv(context)) {
                Some(Packet::Data(bytes)) => self.unread = bytes,
                Some(Packet::Fin) => self.is_at_end = true,
                _ => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            }
        }
        let length = self.unread.len().min(into.remaining());
        into.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut bytes = Vec::new();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let length = bytes.len();
        Poll::Ready(self.send(Packet::Data(bytes.into())).map(|()| length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.send(Packet::Fin))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.network.lock().close(self.endpoint.end);
    }
}
