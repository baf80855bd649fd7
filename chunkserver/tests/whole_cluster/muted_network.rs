//! A network on which a node receives everything, but its answers are held back.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use common::net::{Connection, Listen, Network, Pending, Transport};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Holds back a node's answers on connections that others opened to it.
#[derive(Clone, Default)]
pub(crate) struct Mute(Arc<Mutex<MuteState>>);

#[derive(Default)]
struct MuteState {
    is_held: bool,
    waiting: Vec<Waker>,
}

impl Mute {
    /// Wraps `tcp` for the node.
    pub(crate) fn network(&self, tcp: Network) -> Network {
        Network::from_transport(Arc::new(MutedTransport { tcp, mute: self.clone() }))
    }

    /// Holds back answers from now on.
    pub(crate) fn hold(&self) {
        self.0.lock().is_held = true;
    }

    /// Sends the answers that were held back.
    pub(crate) fn release(&self) {
        let mut held = self.0.lock();
        held.is_held = false;
        held.waiting.drain(..).for_each(Waker::wake);
    }
}

struct MutedTransport {
    tcp: Network,
    mute: Mute,
}

impl Transport for MutedTransport {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(async move {
            let listener = self.tcp.bind(address).await?;
            let mute = self.mute.clone();
            Ok(Box::new(MutedListener { listener, mute }) as Box<dyn Listen>)
        })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(self.tcp.connect(address))
    }
}

struct MutedListener {
    listener: Box<dyn Listen>,
    mute: Mute,
}

impl Listen for MutedListener {
    fn accept(&mut self) -> Pending<'_, io::Result<(Connection, String)>> {
        Box::pin(async move {
            let (stream, from) = self.listener.accept().await?;
            let mute = self.mute.clone();
            Ok((Box::new(MutedConnection { stream, mute }) as Connection, from))
        })
    }

    fn address(&self) -> String {
        self.listener.address()
    }
}

struct MutedConnection {
    stream: Connection,
    mute: Mute,
}

impl AsyncRead for MutedConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for MutedConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        {
            let mut held = self.mute.0.lock();
            if held.is_held {
                held.waiting.push(context.waker().clone());
                return Poll::Pending;
            }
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
