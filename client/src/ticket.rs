//! Tickets: statements, signed by a supernode, that authorize a cluster to serve an upload or a read.

use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, NodeId, VersionId};
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use proto::bulk::dial::Target;
use proto::control::Rpc;
use proto::names::v1::ResolveReply;
use proto::ticket::v1::{Location, Read, Signed};
use proto::ticket::{Body, Purpose};

use crate::error::Error;
use crate::routing::{Call, CallSpec, EncodedReply, Router, decode};

/// Fetches a new ticket from a supernode.
type Renew<'a> = dyn Fn() -> BoxFuture<'a, Result<Ticket, Error>> + Sync + 'a;

#[derive(Clone)]
pub(crate) struct Ticket {
    bytes: Bytes,
    /// When to renew the ticket: after two thirds of its lifetime.
    renew_at: Instant,
}

impl Ticket {
    pub(crate) fn new(bytes: &Bytes, expires_in_millis: u64, clock: &Clock) -> Self {
        let lifetime = Duration::from_millis(expires_in_millis);
        Self { bytes: bytes.clone(), renew_at: clock.now() + lifetime.mul_f64(2.0 / 3.0) }
    }
}

/// The oldest version id under which a cluster stores the content that a read ticket covers. The ticket is not
/// verified, so the result is only a hint.
pub(crate) fn stored_version(ticket: &[u8]) -> Option<VersionId> {
    locations(ticket)?.iter().map(|location| location.stored_as).min().map(VersionId::new)
}

/// The clusters at which a read ticket is valid. The ticket is not verified, so it must come from a supernode.
pub(crate) fn locations(ticket: &[u8]) -> Option<Vec<Location>> {
    let read = decode_read(ticket)?;
    let first = Location { cluster_id: read.cluster_id, stored_as: read.stored_as.unwrap_or(read.version) };
    Some(std::iter::once(first).chain(read.others).collect())
}

/// Whether a read ticket is for a bucket that has a place.
pub(crate) fn has_place(ticket: &[u8]) -> bool {
    decode_read(ticket).is_some_and(|read| read.place.is_some())
}

fn decode_read(ticket: &[u8]) -> Option<Read> {
    let Purpose::Read(read) = Body::decode(Signed::decode(ticket).ok()?.body).ok()?.purpose? else { return None };
    Some(read)
}

/// The replica that the read ticket of a small version names.
#[derive(Clone)]
pub(crate) struct HintedReplica {
    pub(crate) cluster: ClusterId,
    pub(crate) target: Target,
    pub(crate) attempt: AttemptId,
}

impl HintedReplica {
    /// Returns `None` if the ticket has no hint, or its node has left the cluster.
    pub(crate) fn of(reply: &ResolveReply) -> Option<Self> {
        let read = decode_read(&reply.ticket)?;
        let hint = read.replica?;
        let cluster = reply.clusters.iter().find(|cluster| cluster.cluster_id == read.cluster_id)?;
        let member = cluster.members.iter().find(|member| member.node_id == hint.node_id)?;
        Some(Self {
            cluster: Router::cluster_id(cluster).ok()?,
            target: Target { node: NodeId::new(member.node_id), address: member.data.clone() },
            attempt: AttemptId::try_from(hint.attempt.as_ref()).ok()?,
        })
    }
}

/// The latest ticket of one upload or download.
pub(crate) struct TicketCache(Mutex<Ticket>);

impl TicketCache {
    pub(crate) const fn new(ticket: Ticket) -> Self {
        Self(Mutex::new(ticket))
    }

    /// An independent cache that begins with the same ticket.
    pub(crate) fn duplicate(&self) -> Self {
        Self::new(self.0.lock().clone())
    }

    /// The latest ticket, which may have expired.
    pub(crate) fn latest(&self) -> Bytes {
        self.0.lock().bytes.clone()
    }

    pub(crate) fn needs_renewal(&self, clock: &Clock) -> bool {
        clock.now() >= self.0.lock().renew_at
    }

    /// Sends a `message` with the ticket to a cluster, as [`Router::ask`] does. `renew` fetches a new ticket and the
    /// cluster's current addresses from a supernode.
    pub(crate) async fn ask<Q: Rpc>(
        &self,
        router: &Router,
        spec: CallSpec<'_>,
        renew: &Renew<'_>,
        message: impl Fn(Bytes) -> Q + Send + Sync,
    ) -> Result<Q::Reply, Error> {
        let call = |ticket| router.call(Call::new(spec, message(ticket)));
        decode::<Q>(Box::pin(self.call_with_ticket(router, spec, renew, &call))).await
    }

    async fn call_with_ticket<'a>(
        &self,
        router: &Router,
        spec: CallSpec<'_>,
        renew: &Renew<'_>,
        call: &(dyn Fn(Bytes) -> EncodedReply<'a> + Sync),
    ) -> Result<Bytes, Error> {
        let mut ticket = self.latest();
        if self.needs_renewal(&router.settings.seams.clock) {
            match self.replace(renew().await) {
                // The old ticket is still valid, and the supernodes may recover before it expires.
                Err(error) if error.kind().is_passing() => {}
                renewed => ticket = renewed?,
            }
        }
        match call(ticket).await {
            // The cluster's time may be ahead of the client's, so the ticket may already have expired there.
            Err(error) if error.kind() == Kind::Denied => {
                let ticket = self.replace(renew().await)?;
                call(ticket).await
            }
            Err(error @ Error::Unreachable { .. }) => {
                let known = spec.group.order(false);
                match self.replace(renew().await) {
                    Ok(ticket) if spec.group.order(false).iter().any(|address| !known.contains(address)) => {
                        call(ticket).await
                    }
                    _ => Err(error),
                }
            }
            answer => answer,
        }
    }

    /// Stores the result of a renewal.
    pub(crate) fn replace(&self, new: Result<Ticket, Error>) -> Result<Bytes, Error> {
        let new = new?;
        *self.0.lock() = new.clone();
        Ok(new.bytes)
    }
}
