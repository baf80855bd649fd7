//! A network in which tests can cut the links between members. A cut also breaks open connections.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use common::net::{Connection, Listen, Network, Pending, Transport};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

type Pair = (String, String);

/// The links that are cut, as pairs (from, to) of control addresses.
#[derive(Clone, Default)]
pub struct Cuts(Arc<Mutex<BTreeSet<Pair>>>, Arc<Mutex<BTreeMap<Pair, LinkTraffic>>>);

/// The traffic from one member to another.
#[derive(Clone, Copy, Default)]
struct LinkTraffic {
    bytes: u64,
    /// After this many bytes the connection breaks, once.
    break_at: Option<u64>,
}

impl Cuts {
    /// The network for the member whose control address is `own`.
    pub fn network(&self, own: &str) -> Network {
        Network::from_transport(Arc::new(CuttableTransport {
            own: own.to_owned(),
            cuts: self.clone(),
            tcp: Network::tcp(None),
        }))
    }

    /// Cuts `one` off from all of `others`, in both directions.
    pub fn isolate<'a>(&self, one: &str, others: impl IntoIterator<Item = &'a String>) {
        let mut cuts = self.0.lock();
        for other in others {
            cuts.insert((one.to_owned(), other.clone()));
            cuts.insert((other.clone(), one.to_owned()));
        }
    }

    /// Breaks the connection from `from` to `to` once, after the given number of bytes.
    pub fn break_after(&self, from: &str, to: &str, bytes: u64) {
        let mut sent = self.1.lock();
        sent.entry((from.to_owned(), to.to_owned())).or_default().break_at = Some(bytes);
    }

    /// Bytes that `from` sent to `to` over connections that it opened.
    pub fn sent(&self, from: &str, to: &str) -> u64 {
        let sent = self.1.lock();
        sent.get(&(from.to_owned(), to.to_owned())).map_or(0, |sent| sent.bytes)
    }

    pub fn heal(&self) {
        self.0.lock().clear();
    }

    fn is_cut(&self, from: &str, to: &str) -> bool {
        self.0.lock().contains(&(from.to_owned(), to.to_owned()))
    }
}

struct CuttableTransport {
    own: String,
    cuts: Cuts,
    tcp: Network,
}

impl Transport for CuttableTransport {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(self.tcp.bind(address))
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            if self.cuts.is_cut(&self.own, address) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let stream = CutStream {
                stream: self.tcp.connect(address).await?,
                from: self.own.clone(),
                to: address.to_owned(),
                cuts: self.cuts.clone(),
            };
            Ok(Box::new(stream) as Connection)
        })
    }
}

/// A connection that fails at its next use after a cut.
struct CutStream {
    stream: Connection,
    from: String,
    to: String,
    cuts: Cuts,
}

impl CutStream {
    fn check(&self) -> io::Result<()> {
        if self.cuts.is_cut(&self.from, &self.to) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl AsyncRead for CutStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for CutStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        let written = std::task::ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        let mut all = self.cuts.1.lock();
        let sent = all.entry((self.from.clone(), self.to.clone())).or_default();
        sent.bytes += written as u64;
        if sent.break_at.is_some_and(|at| sent.bytes >= at) {
            sent.break_at = None;
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
