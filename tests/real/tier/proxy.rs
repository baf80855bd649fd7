//! A TCP proxy that makes an S3 server misbehave.

use std::io;
use std::net::SocketAddr;

use dbfs_tests::S3Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

const SLOW_DOWN: &[u8] =
    b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: 36\r\n\r\n<Error><Code>SlowDown</Code></Error>";
const ARCHIVED: &[u8] = b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 46\r\n\r\n\
    <Error><Code>InvalidObjectState</Code></Error>";
const DENIED: &[u8] =
    b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 40\r\n\r\n<Error><Code>AccessDenied</Code></Error>";
/// The position of the changed byte in a reply. Only replies with object data are this long.
const CORRUPTED_AT: usize = 30_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    None,
    /// Requests are delayed until the fault ends, even if their client has given up.
    Hang,
    Throttle,
    /// Reads of objects return a wrong byte.
    Corrupt,
    /// Reads of objects are refused, because they need a restore.
    Archive,
    /// Deletions of versions are refused.
    KeepVersions,
}

impl Fault {
    /// The reply that replaces the server's reply to `request`.
    fn refusal(self, request: &[u8]) -> Option<&'static [u8]> {
        let line = || String::from_utf8_lossy(request.split(|byte| *byte == b'\r').next().unwrap_or_default());
        match self {
            Self::Throttle => Some(SLOW_DOWN),
            Self::Archive if request.starts_with(b"GET ") && line().contains("/chunks/") => Some(ARCHIVED),
            Self::KeepVersions if request.starts_with(b"DELETE ") && line().contains("versionId=") => Some(DENIED),
            _ => None,
        }
    }
}

/// Dropping it closes all connections.
pub(super) struct Proxy {
    address: SocketAddr,
    fault: watch::Sender<Fault>,
    _runtime: Runtime,
}

impl Proxy {
    /// Listens on a free port of the loopback address `host`.
    pub(super) fn start(host: &str, server: &S3Server) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind((host, 0))).unwrap();
        let (address, server) = (listener.local_addr().unwrap(), server.address().parse().unwrap());
        let (fault, current) = watch::channel(Fault::None);
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, server, current.clone()));
            }
        });
        Self { address, fault, _runtime: runtime }
    }

    pub(super) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }
}

async fn forward(mut client: TcpStream, server: SocketAddr, mut fault: watch::Receiver<Fault>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let (mut request, mut reply, mut replied) = (vec![0; 64 << 10], vec![0; 64 << 10], 0);
    loop {
        tokio::select! {
            count = client.read(&mut request) => {
                let count @ 1.. = count? else { return Ok(()) };
                let current = *fault.wait_for(|fault| *fault != Fault::Hang).await.map_err(io::Error::other)?;
                if let Some(refusal) = current.refusal(&request[..count]) {
                    return client.write_all(refusal).await;
                }
                server.write_all(&request[..count]).await?;
                replied = 0;
            }
            count = server.read(&mut reply) => {
                let count @ 1.. = count? else { return Ok(()) };
                if *fault.borrow() == Fault::Corrupt && (replied..replied + count).contains(&CORRUPTED_AT) {
                    reply[CORRUPTED_AT - replied] ^= 1;
                }
                client.write_all(&reply[..count]).await?;
                replied += count;
            }
        }
    }
}
