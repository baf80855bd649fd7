//! Connecting to a node's data plane.
//!
//! Invariant: a [`Connection`] leads to the requested node. The node's certificate proves its cluster, and its hello
//! states its id. A connection carries one put or get at a time. Concurrent requests use several connections
//! ([`super::pool`]); many small puts share one ([`super::pipeline`]).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::{Duplex, Network};
use common::time::{Clock, Instant};
use common::tls::{self, Reloadable, Role};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{ReadHalf, WriteHalf};
use tokio_rustls::TlsConnector;

use super::activity::{Activity, while_moving};
use super::blocks;
use super::error::Error;
use super::frame::{DataHead, FrameType, Malformed, RequestNumber};
use super::handshake;
use super::link::{self, Link};
use super::message::Hello;
use super::transport::{self, Frame, FrameReader, FrameWriter};

common::settings! {
    /// The time limits of the client side.
    #[derive(Clone, Copy, Debug)]
    pub struct Deadlines {
        /// For TLS and the hello together.
        pub connect: Duration = Duration::from_secs(5),
        /// The longest pause without a byte moving, while sending a frame or waiting for one.
        pub frame: Duration = Duration::from_secs(30),
        /// The longest silence of the node between the end of a put and its receipt.
        pub answer: Duration = Duration::from_secs(60),
    }
}

/// A node and the address of its data plane.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Target {
    /// The node's id.
    pub node: NodeId,
    /// `host:port`.
    pub address: String,
}

/// Connects to the nodes of one cluster. A cloneable handle.
#[derive(Clone)]
pub struct Dialer(Arc<Inner>);

#[derive(Clone)]
struct Inner {
    network: Network,
    tls: Reloadable<ClientConfig>,
    name: ServerName<'static>,
    role: Role,
    hello: Hello,
    clock: Clock,
    deadlines: Deadlines,
}

impl Dialer {
    /// Creates a dialer for the cluster with the name `cluster_name` and the id `cluster`. `tls` must offer
    /// [`tls::ALPN_BULK`]. Each new connection uses the current value of `tls`. If `tls` presents a node's certificate,
    /// `as_node` is that node's id.
    ///
    /// # Errors
    /// The cluster's name is not valid in a certificate.
    pub fn new(
        network: Network,
        tls: impl Into<Reloadable<ClientConfig>>,
        cluster_name: &str,
        cluster: ClusterId,
        as_node: Option<NodeId>,
        clock: Clock,
    ) -> Result<Self, tls::Error> {
        let role = Role::Chunkserver(cluster_name.to_owned());
        Ok(Self(Arc::new(Inner {
            network,
            tls: tls.into(),
            name: tls::expected_name(&role)?,
            role,
            hello: Hello::of(cluster, as_node),
            clock,
            deadlines: Deadlines::default(),
        })))
    }

    /// The same dialer with other deadlines.
    #[must_use]
    pub fn with_deadlines(&self, deadlines: Deadlines) -> Self {
        Self(Arc::new(Inner { deadlines, ..Inner::clone(&self.0) }))
    }

    /// Connects, within the deadline.
    ///
    /// # Errors
    /// Nothing answers at the address, or the peer is not the requested node.
    pub async fn connect(&self, target: &Target) -> Result<Connection, Error> {
        let inner = &self.0;
        let limit = inner.deadlines.connect;
        let opened = inner.clock.timeout(limit, inner.open(target)).await;
        let (node, what) = (target.node, "answer a new connection");
        opened.unwrap_or(Err(Error::Timeout { node, what, limit }))
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.0.clock
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Dialer({:?})", self.0.hello.cluster)
    }
}

impl Inner {
    async fn open(&self, target: &Target) -> Result<Connection, Error> {
        let unreachable =
            |source: io::Error| Error::Connect { node: target.node, address: target.address.clone(), source };
        let stream = self.network.connect(&target.address).await.map_err(unreachable)?;
        let connector = TlsConnector::from(self.tls.current());
        let mut stream = connector.connect(self.name.clone(), stream).await.map_err(unreachable)?;
        if !tls::peer_has_role(stream.get_ref().1.peer_certificates(), &self.role) {
            let reason = "the peer's certificate has a different role";
            return Err(unreachable(io::Error::new(io::ErrorKind::PermissionDenied, reason)));
        }
        transport::buffer_reads(stream.get_mut().0);
        let stream: Box<dyn Duplex> = Box::new(stream);
        let (reading, writing) = tokio::io::split(stream);
        let activity = Activity::default();
        let mut reader = FrameReader::new(reading).counting(&activity);
        let mut writer = FrameWriter::new(writing).counting(&activity);
        let theirs = handshake::ask(&mut reader, &mut writer, &self.hello).await.map_err(|error| match error {
            handshake::Error::Refused(goodbye) => Error::Refused { node: target.node, goodbye },
            handshake::Error::Transport(error) => Error::from_transport(target.node, error),
        })?;
        match theirs.node {
            Some(node) if node == target.node => Ok(Connection {
                target: target.clone(),
                reader,
                writer,
                activity,
                clock: self.clock.clone(),
                deadlines: self.deadlines,
                opened: self.clock.now(),
                request: RequestNumber::CONNECTION,
                idle: true,
                torn: false,
                link: None,
            }),
            found => Err(Error::WrongNode {
                node: target.node,
                found: found.unwrap_or_default(),
                address: target.address.clone(),
            }),
        }
    }
}

/// A connection to one node. Dropping it aborts its running request at both ends.
pub struct Connection {
    pub(super) target: Target,
    pub(super) reader: FrameReader<ReadHalf<Box<dyn Duplex>>>,
    pub(super) writer: FrameWriter<WriteHalf<Box<dyn Duplex>>>,
    pub(super) activity: Activity,
    pub(super) clock: Clock,
    pub(super) deadlines: Deadlines,
    pub(super) opened: Instant,
    request: RequestNumber,
    /// No request is running and nothing has failed.
    idle: bool,
    /// A frame is being written, or was written only in part: the stream cannot be used again.
    pub(super) torn: bool,
    /// If set, requests fail as soon as this link is broken.
    pub(super) link: Option<Arc<Link>>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connection({:?}, idle: {})", self.target, self.idle)
    }
}

impl Connection {
    /// A connection over `stream`. The test acts as the node at the other end.
    #[cfg(test)]
    pub(super) fn from_stream(stream: Box<dyn Duplex>, node: NodeId, deadlines: Deadlines) -> Self {
        let (reading, writing) = tokio::io::split(stream);
        let activity = Activity::default();
        Self {
            target: Target { node, address: String::new() },
            reader: FrameReader::new(reading).counting(&activity),
            writer: FrameWriter::new(writing).counting(&activity),
            activity,
            opened: Clock::real().now(),
            clock: Clock::real(),
            deadlines,
            request: RequestNumber::CONNECTION,
            idle: true,
            torn: false,
            link: None,
        }
    }

    /// The node at the other end.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// The connection's byte counters.
    pub fn activity(&self) -> &Activity {
        &self.activity
    }

    /// Whether another request can be sent: the last one has completed, and the server has neither sent a goodbye nor
    /// closed the connection since.
    pub fn is_reusable(&mut self) -> bool {
        // No frame is expected, so anything that can be read now is a goodbye or the end of the stream.
        self.idle && !self.torn && self.reader.next_now().is_none()
    }

    /// Begins a request; the connection is not reusable until [`Connection::end_request`].
    pub(super) fn begin_request(&mut self) -> Result<RequestNumber, Error> {
        if !self.idle || self.torn {
            return Err(Error::Misuse { node: self.target.node, what: "the connection broke in an earlier request" });
        }
        self.idle = false;
        self.request = self.request.next();
        Ok(self.request)
    }

    pub(super) fn end_request(&mut self) {
        self.idle = true;
    }

    /// Waits for the next frame of the running request. A failure from the node ends the request and leaves the
    /// connection reusable.
    pub(super) async fn await_reply(&mut self, what: &'static str, limit: Duration) -> Result<Frame, Error> {
        loop {
            let count = || self.activity.read();
            let next = tokio::select! {
                biased;
                next = while_moving(&self.clock, limit, count, self.reader.next(), || {}) => next,
                error = link::watch(self.link.as_ref(), || {}) => return Err(error),
            };
            let node = self.target.node;
            let next = next.ok_or(Error::Timeout { node, what, limit })?;
            if let Some(frame) = self.classify_frame(next)? {
                return Ok(frame);
            }
        }
    }

    /// Writes a data frame; if `data` is empty, flushes the buffered frames. Returns `None` if no byte moves within the
    /// frame deadline.
    pub(super) async fn write(&mut self, first_block: u32, checksums: &[u64], data: &[u8]) -> Option<io::Result<()>> {
        let (request, limit) = (self.request, self.deadlines.frame);
        let (reader, writer) = (&mut self.reader, &mut self.writer);
        let writing = async {
            if data.is_empty() {
                writer.flush().await
            } else {
                writer.data(request, first_block, checksums, data).await
            }
        };
        let count = || self.activity.moved();
        let reader = Mutex::new(reader);
        let read_progress = || reader.lock().buffer_arrived();
        tokio::select! {
            biased;
            written = while_moving(&self.clock, limit, count, writing, read_progress) => written,
            error = link::watch(self.link.as_ref(), read_progress) => Some(Err(io::Error::other(error))),
        }
    }

    /// Reads the data of the last frame into `into` and verifies it against the checksums in `head` (P3). Reports
    /// progress to the sender.
    pub(super) async fn receive(&mut self, attempt: AttemptId, head: &DataHead, into: &mut [u8]) -> Result<(), Error> {
        let node = self.target.node;
        let (reader, writer, activity) = (&mut self.reader, &mut self.writer, &self.activity);
        let mut reported = activity.payload();
        let report = || {
            let now = activity.payload();
            if now != reported {
                reported = now;
                writer.progress();
                // Ignore a flush error: if the stream has failed, the read fails too.
                let _ = writer.flush_now();
            }
        };
        let (limit, count) = (self.deadlines.frame, || activity.read());
        let received = tokio::select! {
            biased;
            received = while_moving(&self.clock, limit, count, reader.data(into), report) => received,
            error = link::watch(self.link.as_ref(), || {}) => return Err(error),
        };
        let received = received.ok_or(Error::Timeout { node, what: "send the rest of a frame", limit })?;
        received.map_err(|error| Error::from_transport(node, error))?;
        let verified = blocks::verify(attempt, head.first_block, into, &head.checksums);
        verified.map_err(|corrupt| Error::Corrupt { node, attempt, block: corrupt.0 })
    }

    /// Classifies a received frame. Returns the frame if it belongs to the running request. Returns `None` for a late
    /// frame of an earlier request, and an error for a goodbye or a failure.
    pub(super) fn classify_frame(
        &mut self,
        next: Result<Option<Frame>, transport::Error>,
    ) -> Result<Option<Frame>, Error> {
        let node = self.target.node;
        let frame = next
            .map_err(|error| Error::from_transport(node, error))?
            .ok_or_else(|| Error::Broken { node, source: io::ErrorKind::UnexpectedEof.into() })?;
        let malformed = |source| Error::Protocol { node, source };
        match frame.frame_type {
            FrameType::Goodbye => Err(Error::Refused { node, goodbye: frame.decode().map_err(malformed)? }),
            _ if frame.request != self.request => Ok(None),
            FrameType::Failed => {
                let failure = frame.decode().map_err(malformed)?;
                self.end_request();
                Err(Error::Failed(failure))
            }
            FrameType::Stored | FrameType::Data | FrameType::GetEnd => Ok(Some(frame)),
            FrameType::Hello
            | FrameType::PutBegin
            | FrameType::PutEnd
            | FrameType::Cancel
            | FrameType::Progress
            | FrameType::Get => Err(malformed(Malformed::Unexpected(frame.frame_type))),
        }
    }
}
