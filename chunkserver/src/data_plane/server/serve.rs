//! The accept loop of the data listener.
//!
//! Invariant (P10): a connection takes one of the listener's slots before its handshake and keeps it until it is
//! closed. Unauthenticated connections, users and nodes have separate slots ([`ConnectionSlots`]).

use std::sync::Arc;
use std::time::Duration;

use common::net::{Connection as Stream, Duplex, Listen};
use common::shutdown::Shutdown;
use common::task;
use common::tls::Reloadable;
use proto::bulk::activity::Activity;
use proto::bulk::frame::RequestNumber;
use proto::bulk::handshake;
use proto::bulk::message::{Goodbye, Hello};
use proto::bulk::transport::{Error as TransportError, FrameReader, FrameWriter, buffer_reads};
use server::slots::{ConnectionSlot, ConnectionSlots};
use tokio::io::{AsyncWrite, ReadHalf, WriteHalf};
use tokio_util::task::TaskTracker;

use super::client_load::ClientLoad;
use super::connection::ServedConnection;
use super::peer::{NodeClaim, Peer};
use super::plane::DataPlane;
use super::responses;

/// How long puts that have received all their blocks may continue after the shutdown signal.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Serves the data plane on `listener` until `shutdown`. At shutdown, requests that are waiting for blocks end at once.
/// Requests that are waiting for a disk get a grace period.
pub async fn serve(mut listener: Box<dyn Listen>, tls: Reloadable, plane: DataPlane, shutdown: Shutdown) {
    let (limits, counts) = (plane.settings().connection_limits(), plane.slots().clone());
    let slots = ConnectionSlots::new("data", limits, counts, plane.clock().clone());
    let acceptor = Arc::new(Acceptor { tls, plane: plane.clone(), shutdown: shutdown.clone() });
    let tracker = TaskTracker::new();
    while let Some((stream, slot)) = slots.accept(listener.as_mut(), &shutdown).await {
        let acceptor = Arc::clone(&acceptor);
        tracker.spawn(task::boxed(async move { acceptor.serve_connection(stream, slot).await }));
    }
    tracker.close();
    // The runtime drops the tasks that remain after the grace period; none of them has acknowledged anything.
    let _ = plane.clock().timeout(SHUTDOWN_GRACE, tracker.wait()).await;
}

struct Acceptor {
    tls: Reloadable,
    plane: DataPlane,
    shutdown: Shutdown,
}

struct HandshakenConnection {
    peer: Peer,
    claim: Option<NodeClaim>,
    load: ClientLoad,
    activity: Activity,
    reader: FrameReader<ReadHalf<Box<dyn Duplex>>>,
    writer: FrameWriter<WriteHalf<Box<dyn Duplex>>>,
}

impl Acceptor {
    async fn serve_connection(&self, stream: Stream, slot: ConnectionSlot) {
        let limit = self.plane.settings().handshake_timeout.get();
        let handshake = slot.handshake(limit, self.complete_handshake(stream, &slot));
        let Some(Some(HandshakenConnection { peer, claim, load, activity, reader, writer })) =
            self.shutdown.guard(handshake).await
        else {
            return;
        };
        let connections = &self.plane.counters().connections;
        connections.inc();
        // Triggered when the connection is evicted. The reader and the writer then stop immediately.
        let gone = slot.end().child();
        let responses = responses::start(writer, activity.clone(), self.plane.clone(), load.clone(), gone.clone());
        ServedConnection::new(self.plane.clone(), (peer, claim), &slot, activity, reader, responses, load)
            .run(&gone, &self.shutdown)
            .await;
        // Hold the slot until the last response is written or has failed.
        gone.triggered().await;
        connections.dec();
    }

    async fn complete_handshake(
        &self,
        stream: Stream,
        slot: &ConnectionSlot,
    ) -> Result<HandshakenConnection, handshake::Error> {
        let mut stream = slot.accept_tls(self.tls.current(), stream).await.map_err(TransportError::from)?;
        let certificates = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
        buffer_reads(stream.get_mut().0);
        let stream: Box<dyn Duplex> = stream;
        let (reading, writing) = tokio::io::split(stream);
        let activity = Activity::default();
        let mut reader = FrameReader::new(reading).counting(&activity);
        let mut writer = FrameWriter::new(writing).counting(&activity);
        let ours = Hello::of(self.plane.context().cluster_id(), Some(self.plane.me()));
        let theirs = handshake::answer(&mut reader, &mut writer, &ours).await?;
        let shown = certificates.as_deref();
        let node = theirs.node.filter(|node| self.plane.is_node(*node, shown, slot.address()));
        let peer = match (node, shown.and_then(<[_]>::first)) {
            (Some(node), Some(own)) if slot.admit_member(own) => Peer::Node(node),
            (Some(_), _) => {
                let goodbye = self.plane.connection_limit_goodbye();
                refuse(writer, &goodbye).await.map_err(TransportError::from)?;
                return Err(goodbye.into());
            }
            (None, _) => Peer::Client,
        };
        let load = ClientLoad::new(self.plane.load(), shown);
        let claimed = theirs.node.filter(|_| peer == Peer::Client).zip(certificates);
        let claim = claimed.map(|(node, certificates)| NodeClaim { node, certificates });
        Ok(HandshakenConnection { peer, claim, load, activity, reader, writer })
    }
}

async fn refuse<W: AsyncWrite + Unpin>(mut writer: FrameWriter<W>, why: &Goodbye) -> std::io::Result<()> {
    writer.control(RequestNumber::CONNECTION, why);
    writer.flush().await?;
    writer.close().await
}
