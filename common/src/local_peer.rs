//! Finds the Unix user at the other end of a TCP connection within one machine.
//!
//! TCP has no `SO_PEERCRED`, so this asks the kernel for the owner of the peer's socket, as `ss` does (`sock_diag(7)`).
//!
//! Rejected alternative: reading `/proc/net/tcp` scans all sockets, and can skip one while others open or close.

use std::any::Any;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpStream;

use crate::net::Connection;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_ESTABLISHED: u8 = 1;
/// An `nlmsghdr` and an `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// An `nlmsghdr` and an `inet_diag_msg`.
const REPLY_BYTES: usize = 88;

/// The user id of the peer. `None` unless `connection` is an open TCP connection over loopback, and the kernel answers.
pub fn user_id(connection: &Connection) -> Option<u32> {
    let stream = (connection.as_ref() as &dyn Any).downcast_ref::<TcpStream>()?;
    let peer = stream.peer_addr().ok().filter(|peer| peer.ip().to_canonical().is_loopback())?;
    parse_owner(ask_kernel(&encode_request(peer, stream.local_addr().ok()?)).ok()?)
}

/// A request for the socket at `source` that is connected to `destination`.
fn encode_request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let family = if source.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut request = REQUEST_BYTES.to_ne_bytes().to_vec();
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend((libc::NLM_F_REQUEST as u16).to_ne_bytes());
    // No sequence number or port id.
    request.extend([0_u8; 8]);
    request.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    // Any state.
    request.extend(u32::MAX.to_ne_bytes());
    request.extend(source.port().to_be_bytes());
    request.extend(destination.port().to_be_bytes());
    for address in [source, destination] {
        match address.ip().to_canonical() {
            IpAddr::V4(ip) => request.extend(ip.octets().into_iter().chain([0_u8; 12])),
            IpAddr::V6(ip) => request.extend(ip.octets()),
        }
    }
    // Any interface, and no cookie.
    request.extend([0_u8; 4]);
    request.extend(u64::MAX.to_ne_bytes());
    request
}

/// The kernel queues its reply during the `send`, so this never waits.
fn ask_kernel(request: &[u8]) -> io::Result<[u8; REPLY_BYTES]> {
    let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
    let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM.nonblocking(), Some(protocol))?;
    socket.send(request)?;
    let mut reply = [0; REPLY_BYTES];
    socket.read_exact(&mut reply)?;
    Ok(reply)
}

/// For a connection that is closed, the kernel may report root, or a listener at the same port.
fn parse_owner(reply: [u8; REPLY_BYTES]) -> Option<u32> {
    let kind = u16::from_ne_bytes([reply[4], reply[5]]);
    let state = reply[17];
    let owner = u32::from_ne_bytes([reply[80], reply[81], reply[82], reply[83]]);
    (kind == SOCK_DIAG_BY_FAMILY && state == TCP_ESTABLISHED).then_some(owner)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::net::Network;

    #[tokio::test]
    async fn owner_of_the_peers_socket_is_known_until_it_closes() {
        let mut listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.address()).await.unwrap();
        let (mut connection, _) = listener.accept().await.unwrap();
        let own = rustix::process::geteuid();
        assert_eq!(user_id(&connection), Some(own.as_raw()));
        if own.is_root() {
            std::os::unix::fs::fchown(&client, Some(1234), None).unwrap();
            assert_eq!(user_id(&connection), Some(1234));
        }
        drop(client);
        assert_eq!(connection.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(user_id(&connection), None);
    }
}
