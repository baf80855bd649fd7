//! The network interface: binds, accepts and connects, over TCP or a simulated network.
//!
//! Invariant: every TCP socket has TCP_NODELAY set (a delayed acknowledgement costs 44 ms per small request), and
//! every connection attempt has a time limit.

use std::any::Any;
use std::fs::File;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;

use crate::time::Clock;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const ACCEPT_BACKLOG: u32 = 1024;

/// Ports that unprivileged processes may bind and that few well-known programs use.
const PORTS: RangeInclusive<u16> = 10_000..=65_535;
/// The file in which Linux reports the local port range for outgoing connections.
const OUTGOING: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Linux's default for that range.
const OUTGOING_USUAL: RangeInclusive<u16> = 32_768..=60_999;

/// How many tasks a server thread runs before it polls for new events (incoming data, and work finished by other
/// threads). With tokio's default of 61, each step of a request waits behind dozens of unrelated tasks when the CPUs
/// are busy.
pub const TASKS_PER_EVENT_CHECK: u32 = 4;

/// A future that the network traits return.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A byte stream in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + Send + Any {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Any> Duplex for T {}

/// One connection, over any transport.
pub type Connection = Box<dyn Duplex>;

/// Moves a TCP connection to `runtime`, whose threads then poll its socket. Leaves other connections as they are.
///
/// # Errors
/// The socket cannot be registered with `runtime`. The connection is then closed.
pub fn move_to_runtime(connection: &mut Connection, runtime: &Handle) -> io::Result<()> {
    if !(connection.as_ref() as &dyn Any).is::<TcpStream>() {
        return Ok(());
    }
    let taken = std::mem::replace(connection, Box::new(tokio::io::empty()));
    let stream = (taken as Box<dyn Any>).downcast::<TcpStream>().expect("the type was checked").into_std()?;
    let _entered = runtime.enter();
    *connection = Box::new(TcpStream::from_std(stream)?);
    Ok(())
}

/// A bound address that accepts connections.
pub trait Listen: Send {
    /// Waits for the next connection; returns it and the peer's address. An error concerns that one connection only:
    /// call `accept` again.
    fn accept(&mut self) -> Pending<'_, io::Result<(Connection, String)>>;
    /// The bound address, with the actual port if port 0 was requested.
    fn address(&self) -> String;
    /// Lets this listener use part of the descriptor reserve, which connections normally leave free for files. Meant
    /// for health probes, which must succeed while other connections are refused.
    fn use_reserve(&mut self) {}
}

/// The unencrypted message that a starting process sends to every client that connects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Greeting {
    /// The process belongs to a Raft group, or may belong to one.
    Starting,
    /// The process has never belonged to a group.
    WithoutGroup,
}

impl Greeting {
    /// An upper bound for the length of a greeting.
    pub const BYTES_MAX: u64 = 64;

    const fn text(self) -> &'static [u8] {
        match self {
            Self::Starting => b"dbfs: starting\n",
            Self::WithoutGroup => b"dbfs: starting without a group\n",
        }
    }

    /// Parses a greeting; `None` if `said` is not one.
    pub fn read(said: &[u8]) -> Option<Self> {
        let all = [Self::Starting, Self::WithoutGroup];
        all.into_iter().find(|greeting| greeting.text() == said)
    }
}

/// Runs `opening`. Until it finishes, sends `greeting` to every client that connects to `listener` and closes the
/// connection, so that clients of a starting process fail at once instead of waiting for an answer.
pub async fn reject_connections_until<T>(
    listener: &mut dyn Listen,
    greeting: Greeting,
    opening: impl Future<Output = T>,
) -> T {
    let turning_away = async {
        loop {
            match listener.accept().await {
                // The greeting fits into the send buffer of a new connection, so the write does not wait for the
                // client.
                Ok((mut connection, _)) => drop(connection.write_all(greeting.text()).await),
                // The error concerns that one connection.
                Err(_) => tokio::task::yield_now().await,
            }
        }
    };
    tokio::select! {
        opened = opening => opened,
        () = turning_away => unreachable!("the loop has no end"),
    }
}

/// How a process connects to others and accepts connections: TCP, or a simulation.
pub trait Transport: Send + Sync {
    /// Binds `address` (`host:port`).
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>>;
    /// Connects to `address` (`host:port`).
    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>>;
}

/// A cloneable handle to the network.
#[derive(Clone)]
pub struct Network(Arc<dyn Transport>);

impl Network {
    /// Uses TCP, with the algorithm that [`congestion_control`] chooses. A kernel that does not know the algorithm
    /// keeps its default.
    pub fn tcp(wanted_congestion_control: Option<String>) -> Self {
        Self(Arc::new(Tcp { congestion_control: congestion_control(wanted_congestion_control) }))
    }

    /// A network over `transport`, for simulation.
    pub fn from_transport(transport: Arc<dyn Transport>) -> Self {
        Self(transport)
    }

    /// Binds `address` (`host:port`).
    ///
    /// # Errors
    /// The address is in use, does not belong to this machine, or is not an address.
    pub async fn bind(&self, address: &str) -> io::Result<Box<dyn Listen>> {
        self.0.bind(address).await
    }

    /// Connects to `address` (`host:port`).
    ///
    /// # Errors
    /// Nothing listens there, or the peer does not answer within 3 s.
    pub async fn connect(&self, address: &str) -> io::Result<Connection> {
        self.0.connect(address).await
    }
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Network")
    }
}

/// The congestion control to set on each socket: `wanted`, or else CUBIC if the kernel's default is BBR
/// (`docs/internals/decisions.md#spreading-transfers`). `None` keeps the default.
pub fn congestion_control(wanted: Option<String>) -> Option<String> {
    wanted.or_else(|| (default_congestion_control()? == "bbr").then(|| "cubic".to_owned()))
}

/// The name of the kernel's default congestion control.
pub fn default_congestion_control() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control").ok()?;
    Some(name.trim().to_owned())
}

/// Ports that the operating system does not use for outgoing connections. After a restart, a process can safely bind
/// such a port again. Any other port may be taken by an outgoing connection while the process is down.
pub fn non_ephemeral_ports() -> RangeInclusive<u16> {
    let outgoing = std::fs::read_to_string(OUTGOING).ok();
    largest_range_outside(&outgoing.and_then(|text| parse_port_range(&text)).unwrap_or(OUTGOING_USUAL))
}

/// The larger of the two port ranges below and above `outgoing`; all of `PORTS` if both have fewer than 1000 ports.
fn largest_range_outside(outgoing: &RangeInclusive<u16>) -> RangeInclusive<u16> {
    let below = *PORTS.start()..=outgoing.start().saturating_sub(1);
    let above = outgoing.end().saturating_add(1)..=*PORTS.end();
    let larger = if below.len() >= above.len() { below } else { above };
    if larger.len() >= 1000 { larger } else { PORTS }
}

fn parse_port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let mut numbers = text.split_whitespace().map(str::parse);
    let (first, last) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    (first <= last).then_some(first..=last)
}

struct Tcp {
    congestion_control: Option<String>,
}

impl Tcp {
    fn tune(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        // Best effort. A connection with few packets in flight, such as that of a heartbeat, then repeats a lost one at
        // a steady interval instead of a doubling one.
        let _ = socket2::SockRef::from(stream).set_tcp_thin_linear_timeouts(true);
        if let Some(name) = &self.congestion_control {
            // Best effort: the connection also works with the kernel's default.
            let _ = socket2::SockRef::from(stream).set_tcp_congestion(name.as_bytes());
        }
        Ok(())
    }
}

impl Transport for Tcp {
    fn bind<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(async move {
            let target = first_address(address, &resolve(address).await?)?;
            let socket = match target {
                SocketAddr::V4(_) => tokio::net::TcpSocket::new_v4()?,
                SocketAddr::V6(_) => tokio::net::TcpSocket::new_v6()?,
            };
            socket.set_reuseaddr(true)?;
            socket.bind(target)?;
            let listener = socket.listen(ACCEPT_BACKLOG)?;
            let tuning = Tcp { congestion_control: self.congestion_control.clone() };
            Ok(Box::new(TcpListen::new(listener, tuning)) as Box<dyn Listen>)
        })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            let connecting = TcpStream::connect(address);
            let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting)
                .await
                .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("{address} does not answer")))??;
            self.tune(&stream)?;
            Ok(Box::new(stream) as Connection)
        })
    }
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(tokio::net::lookup_host(address).await?.collect())
}

/// Returns the first entry of `found`, which lists the resolved addresses of `address`. Logs a warning if there are
/// other addresses, because clients that connect by name may try them.
fn first_address(address: &str, found: &[SocketAddr]) -> io::Result<SocketAddr> {
    let first = found
        .first()
        .copied()
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("{address} has no address")))?;
    let others: Vec<String> =
        found.iter().filter(|other| other.ip() != first.ip()).map(|other| other.ip().to_string()).collect();
    if !others.is_empty() {
        tracing::warn!(
            %address, listening = %first, not_listening = others.join(", "),
            "the host name resolves to several addresses; listening only on the first (configure an IP address to choose another)"
        );
    }
    Ok(first)
}

/// File descriptors that connections leave free for files: segments, databases, logs.
const DESCRIPTORS_RESERVED: u64 = 64;
/// The file in which Linux reports the resource limits of this process.
const LIMITS: &str = "/proc/self/limits";
/// Pause after `accept` failed because no descriptor was free.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a refused connection, so that clients that reconnect at once do not keep a CPU busy.
const TURNED_AWAY_PAUSE: Duration = Duration::from_millis(1);
/// The error numbers for "too many open files": for the process, and for the machine.
const OUT_OF_DESCRIPTORS: [i32; 2] = [libc::EMFILE, libc::ENFILE];

/// How many descriptors this process may open; `u64::MAX` if the limit cannot be read.
fn descriptors_max() -> u64 {
    let text = std::fs::read_to_string(LIMITS).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(u64::MAX)
}

/// How many connections of one kind to allow. Returns `min(wanted, descriptor limit / each)`, but at least 1. The cap
/// leaves descriptors for files and for other kinds of connections.
pub fn limit_by_descriptors(wanted: usize, each: u64) -> usize {
    let most = usize::try_from(descriptors_max() / each.max(1)).unwrap_or(usize::MAX);
    wanted.min(most).max(1)
}

struct TcpListen {
    listener: TcpListener,
    tuning: Tcp,
    descriptors_max: u64,
    /// How many descriptors this listener's connections must leave free.
    reserved: u64,
    /// A spare descriptor. When no other descriptor is left, the listener closes the spare so that it can accept and
    /// reject one connection.
    spare: Option<File>,
    /// Connections are being refused for lack of descriptors; the warning has been logged.
    exhausted: bool,
}

impl TcpListen {
    fn new(listener: TcpListener, tuning: Tcp) -> Self {
        let descriptors_max = descriptors_max();
        Self {
            listener,
            tuning,
            descriptors_max,
            reserved: DESCRIPTORS_RESERVED.min(descriptors_max / 8),
            spare: File::open("/dev/null").ok(),
            exhausted: false,
        }
    }

    /// Whether a connection with this descriptor leaves `reserved` descriptors free. The kernel assigns the lowest free
    /// descriptor, so the value of `descriptor` shows how many are in use.
    fn leaves_reserve_free(&self, descriptor: i32, reserved: u64) -> bool {
        u64::try_from(descriptor).unwrap_or(0).saturating_add(reserved) < self.descriptors_max
    }

    /// Records that descriptors have run out. Logs only one warning per shortage.
    fn record_exhaustion(&mut self) {
        if !self.exhausted {
            self.exhausted = true;
            tracing::warn!(
                most = self.descriptors_max,
                "out of file descriptors: new connections are refused until others close; raise the limit (ulimit -n)"
            );
        }
    }

    /// Records an accepted connection. The shortage ends only when twice the reserve is free. One free descriptor is
    /// not enough, because waiting clients take each freed descriptor at once.
    fn record_accept(&mut self, descriptor: i32) {
        if self.exhausted && self.spare.is_some() && self.leaves_reserve_free(descriptor, self.reserved * 2) {
            self.exhausted = false;
            tracing::info!("file descriptors are free again: connections are accepted");
        }
    }
}

impl Listen for TcpListen {
    fn accept(&mut self) -> Pending<'_, io::Result<(Connection, String)>> {
        Box::pin(async move {
            loop {
                let pause = match self.listener.accept().await {
                    Ok((stream, from)) if self.leaves_reserve_free(stream.as_raw_fd(), self.reserved) => {
                        self.record_accept(stream.as_raw_fd());
                        self.tuning.tune(&stream)?;
                        // A socket for both address families reports an IPv4 peer as ::ffff:a.b.c.d.
                        let peer = SocketAddr::new(from.ip().to_canonical(), from.port());
                        return Ok((Box::new(stream) as Connection, peer.to_string()));
                    }
                    Ok((stream, _)) => {
                        drop(stream);
                        self.record_exhaustion();
                        TURNED_AWAY_PAUSE
                    }
                    Err(error) if error.raw_os_error().is_some_and(|number| OUT_OF_DESCRIPTORS.contains(&number)) => {
                        self.record_exhaustion();
                        // Without a free descriptor the pending connection cannot be accepted, not even to close it,
                        // and `accept` would report it again and again.
                        if self.spare.take().is_some() {
                            drop(self.listener.accept().await);
                        }
                        self.spare = File::open("/dev/null").ok();
                        EXHAUSTED_PAUSE
                    }
                    Err(error) => return Err(error),
                };
                Clock::real().sleep(pause).await;
            }
        })
    }

    fn address(&self) -> String {
        self.listener.local_addr().map(|address| address.to_string()).unwrap_or_default()
    }

    fn use_reserve(&mut self) {
        self.reserved /= 2;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn both_ends_set_tcp_nodelay() {
        let tuning = Tcp { congestion_control: Some("cubic".to_owned()) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (there, here) = tokio::join!(TcpStream::connect(address), listener.accept());
        for stream in [there.unwrap(), here.unwrap().0] {
            assert!(!stream.nodelay().unwrap());
            tuning.tune(&stream).unwrap();
            assert!(stream.nodelay().unwrap());
        }
    }

    #[test]
    fn listening_ports_avoid_the_ephemeral_range() {
        assert_eq!(parse_port_range("32768\t60999\n"), Some(32_768..=60_999));
        assert_eq!(parse_port_range("60999 32768"), None);
        assert_eq!(parse_port_range("1024"), None);
        assert_eq!(largest_range_outside(&(32_768..=60_999)), 10_000..=32_767);
        assert_eq!(largest_range_outside(&(1024..=50_000)), 50_001..=65_535);
        assert_eq!(largest_range_outside(&(1024..=65_535)), PORTS);
        assert_eq!(largest_range_outside(&(10_500..=65_535)), PORTS);
        assert!(non_ephemeral_ports().len() >= 1000);
    }

    #[tokio::test]
    async fn listener_refuses_connections_while_descriptors_are_scarce() {
        let tuning = Tcp { congestion_control: None };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut listener = TcpListen::new(listener, tuning);
        assert!(listener.descriptors_max >= 256, "{}", listener.descriptors_max);
        let address = listener.address();
        let real = std::mem::replace(&mut listener.descriptors_max, 8);
        assert!(limit_by_descriptors(usize::MAX, 4) >= 64 && limit_by_descriptors(3, 4) == 3);
        let turned_away = async {
            let mut stream = TcpStream::connect(&address).await.unwrap();
            // The server closes the connection at once, so the client does not wait for an answer.
            stream.read(&mut [0]).await.unwrap_or(0)
        };
        tokio::select! {
            _ = listener.accept() => panic!("the connection was accepted"),
            read = turned_away => assert_eq!(read, 0),
        }
        assert!(listener.exhausted);
        listener.descriptors_max = real;
        let (_kept, taken) = tokio::join!(TcpStream::connect(&address), listener.accept());
        let descriptor = i32::try_from(real - listener.reserved * 2).unwrap();
        taken.unwrap();
        assert!(!listener.exhausted);
        // While clients wait, each freed descriptor is taken at once: the shortage continues.
        listener.record_exhaustion();
        listener.record_accept(descriptor);
        assert!(listener.exhausted);
        listener.record_accept(descriptor - 1);
        assert!(!listener.exhausted);
        // A listener that uses the reserve accepts health probes while other listeners refuse connections.
        let last = i32::try_from(real - listener.reserved).unwrap();
        assert!(!listener.leaves_reserve_free(last, listener.reserved));
        listener.use_reserve();
        assert!(listener.leaves_reserve_free(last, listener.reserved));
    }

    #[test]
    fn a_name_with_several_addresses_is_bound_to_the_first() {
        let of = |texts: &[&str]| -> Vec<SocketAddr> { texts.iter().map(|text| text.parse().unwrap()).collect() };
        let both = of(&["127.0.0.1:7", "[::1]:7"]);
        let said = crate::telemetry::tests::capture_logs(|| {
            assert_eq!(first_address("localhost:7", &both).unwrap(), both[0]);
        });
        assert!(said.contains("localhost:7") && said.contains("::1"), "{said}");
        let said = crate::telemetry::tests::capture_logs(|| assert!(first_address("localhost:7", &both[..1]).is_ok()));
        assert_eq!(said, "");
        assert_eq!(first_address("x:7", &[]).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[tokio::test]
    async fn a_taken_port_is_an_error() {
        let network = Network::tcp(None);
        let first = network.bind("127.0.0.1:0").await.unwrap();
        let second = network.bind(&first.address()).await.err().unwrap();
        assert_eq!(second.kind(), io::ErrorKind::AddrInUse);
    }
}
