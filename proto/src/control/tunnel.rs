//! The wire format of a tunnel: a control connection that one member of a group (the relay) forwards to another.
//!
//! Each of the two hops is a TLS connection to a control port with the protocol [`ALPN`]. A hop begins with a
//! [`Header`], which the server answers with [`ACCEPTED`] or by closing the connection. The bytes that follow are the
//! caller's own TLS session with the target.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use common::net::{Connection, Network};
use common::tls::{self, Role};
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

/// The TLS application protocol of both hops.
pub const ALPN: &[u8] = b"dbfs-tunnel/1";
/// The byte with which a server accepts a [`Header`].
pub const ACCEPTED: u8 = 1;

const TO: u8 = 1;
const FROM: u8 = 2;
/// The longest host name, with a port.
const ADDRESS_BYTES_MAX: u16 = 260;

/// The first message of a hop: a tag (1 byte), the length of an address (2 bytes, big-endian), and the address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Header {
    /// From the caller to the relay: the control address of the target.
    To(String),
    /// From the relay to the target: the address of the caller.
    From(SocketAddr),
}

impl Header {
    /// Reads a header, and no byte beyond it.
    ///
    /// # Errors
    /// The stream failed or ended, or the header is malformed.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, "malformed tunnel header");
        let tag = stream.read_u8().await?;
        let length = stream.read_u16().await?;
        if length > ADDRESS_BYTES_MAX {
            return Err(malformed());
        }
        let mut address = vec![0; usize::from(length)];
        stream.read_exact(&mut address).await?;
        let address = String::from_utf8(address).map_err(|_| malformed())?;
        match tag {
            TO => Ok(Self::To(address)),
            FROM => address.parse().map(Self::From).map_err(|_| malformed()),
            _ => Err(malformed()),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (tag, address) = match self {
            Self::To(target) => (TO, target.clone()),
            Self::From(caller) => (FROM, caller.to_string()),
        };
        let length = u16::try_from(address.len()).unwrap_or(u16::MAX);
        [&[tag][..], &length.to_be_bytes()[..], address.as_bytes()].concat()
    }
}

/// Opens one hop to the process of `role` at `address`. The caller limits the time.
///
/// # Errors
/// The process is unreachable or untrusted, has no tunnels, or refuses `header`.
pub async fn open(
    network: &Network,
    address: &str,
    role: &Role,
    config: &ClientConfig,
    header: &Header,
) -> io::Result<Connection> {
    let mut config = config.clone();
    config.alpn_protocols = vec![ALPN.to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    let name = tls::expected_name(role).map_err(io::Error::other)?;
    let stream = network.connect(address).await?;
    let mut stream = Box::new(Box::pin(connector.connect(name, stream)).await?);
    if !tls::peer_has_role(stream.get_ref().1.peer_certificates(), role) {
        return Err(io::Error::other(format!("{address} has the certificate of another role")));
    }
    stream.write_all(&header.encode()).await?;
    stream.flush().await?;
    match stream.read_u8().await {
        Ok(ACCEPTED) => Ok(stream as Connection),
        _ => Err(io::Error::other(format!("{address} refused to forward the connection"))),
    }
}
