//! Measures the raw network: sends data-plane frames through hops that neither verify nor store them. All hops run in
//! this process and share all CPUs, as the servers of a local installation do.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::ids::AttemptId;
use common::net::{Connection, Listen, Network};
use common::task;
use common::time::Clock;
use common::tls::{ALPN_BULK, Authority, Identity, Role, expected_name};
use common::units::ByteCount;
use proto::bulk::blocks::checksums;
use proto::bulk::frame::{DATA_BYTES_MAX, DataHead, RequestNumber};
use proto::bulk::transport::{FrameReader, FrameWriter};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::error::Error;

/// The number of parallel connections. It equals the number of chunks that a client has in flight for one upload.
const CONNECTIONS: u64 = 4;
/// The approximate size of the smallest request or reply.
const MESSAGE_BYTES: usize = 64;
const CLUSTER: &str = "bench";

/// Describes the congestion control of the sockets, if the user has asked for `wanted`.
pub fn congestion_control(wanted: Option<&str>) -> String {
    let default = || match common::net::default_congestion_control() {
        Some(name) => format!("{name} (the kernel's default)"),
        None => "the kernel's default".to_owned(),
    };
    common::net::congestion_control(wanted.map(str::to_owned)).unwrap_or_else(default)
}

/// The route of the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Chain {
    /// From a client to a sink.
    OneHop,
    /// From a client through one relay to a sink, as an upload goes from node to node.
    TwoHops,
}

/// A network to measure.
#[derive(Clone)]
pub struct Wire {
    clock: Clock,
    network: Network,
    /// `None` sends everything in the clear.
    tls: Option<Keys>,
}

#[derive(Clone)]
struct Keys {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl Keys {
    fn new() -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let authority = Authority::open_or_create(directory.path()).map_err(io::Error::other)?;
        let identity = directory.path().join("identity");
        authority.issue(&Role::Chunkserver(CLUSTER.to_owned()), &[], &identity).map_err(io::Error::other)?;
        let identity = Identity::load(&identity).map_err(io::Error::other)?;
        Ok(Self {
            server: Arc::new(identity.server_config(ALPN_BULK).map_err(io::Error::other)?),
            client: Arc::new(identity.client_config(ALPN_BULK).map_err(io::Error::other)?),
        })
    }
}

impl Wire {
    /// Creates a network that uses the same encryption as the data plane.
    pub fn tls(clock: Clock, network: Network) -> Result<Self, Error> {
        Ok(Self { clock, network, tls: Some(Keys::new().map_err(Error::Network)?) })
    }

    /// Creates a network that uses TCP without encryption.
    pub const fn plain(clock: Clock, network: Network) -> Self {
        Self { clock, network, tls: None }
    }

    /// Sends `bytes` along `chain`; returns bytes per second.
    pub async fn throughput(&self, chain: Chain, bytes: ByteCount) -> Result<f64, Error> {
        let frames = (bytes.get() / CONNECTIONS / DATA_BYTES_MAX as u64).max(1);
        let wire = self.clone();
        run_on_all_cpus(async move {
            let began = wire.clock.now();
            wire.send_all(chain, frames).await?;
            let elapsed = wire.clock.now().since(began);
            Ok((frames * CONNECTIONS * DATA_BYTES_MAX as u64) as f64 / elapsed.as_secs_f64().max(1e-9))
        })
        .await
    }

    /// Repeatedly sends a small message and waits for the reply, on `at_once` connections. Returns round trips per
    /// second.
    pub async fn round_trips(&self, at_once: usize, lasting: Duration) -> Result<f64, Error> {
        let wire = self.clone();
        run_on_all_cpus(async move {
            let mut listener = wire.network.bind("127.0.0.1:0").await?;
            let address = listener.address();
            let (mut clients, mut echoes) = (Vec::new(), tokio::task::JoinSet::new());
            for _ in 0..at_once {
                let (client, server) = tokio::try_join!(wire.connect(&address), wire.accept(listener.as_mut()))?;
                echoes.spawn(task::boxed(echo(server)));
                clients.push(client);
            }
            let began = wire.clock.now();
            let asking =
                clients.into_iter().map(|client| task::spawn(count_round_trips(client, wire.clock.clone(), lasting)));
            let mut done = 0;
            for asked in futures::future::join_all(asking).await {
                done += asked.map_err(io::Error::other)??;
            }
            Ok(done as f64 / wire.clock.now().since(began).as_secs_f64().max(1e-9))
        })
        .await
    }

    async fn send_all(&self, chain: Chain, frames: u64) -> io::Result<()> {
        let mut last = self.network.bind("127.0.0.1:0").await?;
        let mut first = self.network.bind("127.0.0.1:0").await?;
        let (last_address, first_address) = (last.address(), first.address());
        let mut hops = tokio::task::JoinSet::new();
        for _ in 0..CONNECTIONS {
            let (to_last, end) = tokio::try_join!(self.connect(&last_address), self.accept(last.as_mut()))?;
            hops.spawn(task::boxed(discard(end)));
            let source = match chain {
                Chain::OneHop => to_last,
                Chain::TwoHops => {
                    let (source, middle) = tokio::try_join!(self.connect(&first_address), self.accept(first.as_mut()))?;
                    hops.spawn(task::boxed(relay(middle, to_last)));
                    source
                }
            };
            hops.spawn(task::boxed(send(source, frames)));
        }
        while let Some(ended) = hops.join_next().await {
            ended.map_err(io::Error::other)??;
        }
        Ok(())
    }

    async fn accept(&self, listener: &mut dyn Listen) -> io::Result<Connection> {
        let (connection, _) = listener.accept().await?;
        let Some(keys) = &self.tls else { return Ok(connection) };
        Ok(Box::new(TlsAcceptor::from(Arc::clone(&keys.server)).accept(connection).await?))
    }

    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let connection = self.network.connect(address).await?;
        let Some(keys) = &self.tls else { return Ok(connection) };
        let name = expected_name(&Role::Chunkserver(CLUSTER.to_owned())).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(Arc::clone(&keys.client)).connect(name, connection).await?))
    }
}

/// Runs `work` on a separate runtime with one thread per CPU, because a client's runtime has fewer threads.
async fn run_on_all_cpus(work: impl Future<Output = io::Result<f64>> + Send + 'static) -> Result<f64, Error> {
    let run = || tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(work);
    tokio::task::spawn_blocking(run).await.map_err(io::Error::other).flatten().map_err(Error::Network)
}

/// Sends `frames` frames and waits until the last hop has read them all. The last hop then closes its connection, which
/// makes the first hop close too.
async fn send(stream: Connection, frames: u64) -> io::Result<()> {
    let (mut read, write) = tokio::io::split(stream);
    let mut writer = FrameWriter::new(write);
    let data = vec![0x5a; DATA_BYTES_MAX];
    // Computed once: frames must carry checksums, but no hop verifies them.
    let checksums = checksums(AttemptId::default(), 0, &data);
    for _ in 0..frames {
        writer.data(RequestNumber::new(1), 0, &checksums, &data).await?;
    }
    writer.close().await?;
    read.read_to_end(&mut Vec::new()).await.map(drop)
}

async fn relay(upstream: Connection, downstream: Connection) -> io::Result<()> {
    let (read, mut answer) = tokio::io::split(upstream);
    let (mut end, write) = tokio::io::split(downstream);
    let (mut reader, mut writer) = (FrameReader::new(read), FrameWriter::new(write));
    let mut buffer = vec![0; DATA_BYTES_MAX];
    while let Some(frame) = reader.next().await.map_err(io::Error::other)? {
        let part = buffer.get_mut(..frame.data_length).unwrap_or_default();
        reader.data(part).await.map_err(io::Error::other)?;
        let head = DataHead::decode(&frame.body).map_err(io::Error::other)?;
        writer.data(frame.request, head.first_block, &head.checksums, part).await?;
    }
    writer.close().await?;
    end.read_to_end(&mut Vec::new()).await?;
    answer.shutdown().await
}

async fn discard(stream: Connection) -> io::Result<()> {
    let (read, mut answer) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read);
    let mut buffer = vec![0; DATA_BYTES_MAX];
    while let Some(frame) = reader.next().await.map_err(io::Error::other)? {
        let part = buffer.get_mut(..frame.data_length).unwrap_or_default();
        reader.data(part).await.map_err(io::Error::other)?;
    }
    answer.shutdown().await
}

/// Sends messages for the duration `lasting` and waits for the reply to each. Returns the number of round trips.
async fn count_round_trips(mut stream: Connection, clock: Clock, lasting: Duration) -> io::Result<u64> {
    let (began, mut done) = (clock.now(), 0);
    while done == 0 || clock.now().since(began) < lasting {
        stream.write_all(&[1; MESSAGE_BYTES]).await?;
        stream.flush().await?;
        stream.read_exact(&mut [0; MESSAGE_BYTES]).await?;
        done += 1;
    }
    Ok(done)
}

/// Echoes each message until the peer disconnects.
async fn echo(mut stream: Connection) {
    let mut message = [0; MESSAGE_BYTES];
    while stream.read_exact(&mut message).await.is_ok() {
        if stream.write_all(&message).await.is_err() || stream.flush().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_bytes_arrive() {
        let (clock, network) = (Clock::real(), Network::tcp(None));
        let tls = Wire::tls(clock.clone(), network.clone()).unwrap();
        for wire in [tls, Wire::plain(clock, network)] {
            for chain in [Chain::OneHop, Chain::TwoHops] {
                assert!(wire.throughput(chain, ByteCount::mib(3)).await.unwrap() > 0.0);
            }
            assert!(wire.round_trips(2, Duration::from_millis(1)).await.unwrap() > 0.0);
        }
    }
}
