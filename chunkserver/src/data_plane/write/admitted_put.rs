//! Checks whether a put is permitted, and reserves memory for it.
//!
//! Write grants are not fenced by the epoch. They stay valid across a change of leader until they expire, so that
//! uploads in progress can continue. This is safe because the written chunks belong to no version until a seal names
//! them, and seals are fenced.

use common::ids::NodeId;
use proto::bulk::dial::Target;
use proto::bulk::grant::{Grant, Operation};
use proto::bulk::message::{Failure, PutBegin};
use proto::bulk::pipeline::PIPELINED_BYTES_MAX;
use proto::bulk::ranking::position;
use proto::load::LoadKey;
use proto::ticket::Principal;
use proto::trace::TraceParent;
use proto::trace_span;
use tokio::sync::OwnedSemaphorePermit;
use tracing::Span;

use crate::data_plane::server::{BufferReservation, DataPlane, Peer, RequestProgress, failure};

/// A permitted put without reserved memory.
pub(crate) struct Permit {
    grant: Grant,
    begin: PutBegin,
    delegate: Option<Target>,
    role: ReplicaRole,
}

/// An admitted put: permitted, and with reserved memory.
pub(crate) struct AdmittedPut {
    pub(super) grant: Grant,
    pub(super) begin: PutBegin,
    /// The node of the second replica, if this node has to forward the chunk.
    pub(super) delegate: Option<Target>,
    pub(super) role: ReplicaRole,
    pub(super) window: BufferReservation,
    /// The put's slot, which counts against the connection's request limit.
    _place: OwnedSemaphorePermit,
}

/// Which replica this node stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplicaRole {
    Primary,
    Delegate,
}

impl ReplicaRole {
    /// The name of the fail point that a put reaches after its first blocks.
    pub(super) const fn midway_fail_point(self) -> &'static str {
        match self {
            ReplicaRole::Primary => "put.primary.mid",
            ReplicaRole::Delegate => "put.delegate.mid",
        }
    }
}

pub(crate) fn check(plane: &DataPlane, peer: Peer, begin: PutBegin) -> Result<Permit, Failure> {
    let me = plane.me();
    let grant = plane.open_grant(&begin.grant)?;
    if grant.attempt != begin.attempt {
        return Err(failure::not_permitted(me));
    }
    let (delegate, role) = match (grant.operation, peer) {
        (Operation::WritePrimary { delegate }, _) => (delegate, ReplicaRole::Primary),
        (Operation::WriteDelegate { primary }, Peer::Node(node)) if node == primary => (None, ReplicaRole::Delegate),
        (Operation::WriteDelegate { .. } | Operation::Read | Operation::Copy { .. }, _) => {
            return Err(failure::not_permitted(me));
        }
    };
    if begin.length_hint.is_some_and(|length| length > grant.length_max) {
        return Err(failure::grant_exceeded(me));
    }
    let delegate = delegate.map(|node| plane.target(node)).transpose()?;
    let begin = PutBegin { trace: plane.child_trace(begin.trace), ..begin };
    Ok(Permit { grant, begin, delegate, role })
}

impl Permit {
    pub(crate) fn principal(&self) -> Principal {
        self.grant.principal
    }

    pub(crate) fn load_key(&self) -> LoadKey {
        self.grant.charged_key()
    }

    /// Waits, for a limited time, until memory is available.
    pub(crate) async fn admit(
        self,
        plane: &DataPlane,
        place: OwnedSemaphorePermit,
        motion: &RequestProgress,
    ) -> Result<AdmittedPut, Failure> {
        let from_node = self.role == ReplicaRole::Delegate;
        let window = plane.admit_put(self.principal().user, from_node, self.begin.length_hint, motion).await?;
        Ok(AdmittedPut {
            grant: self.grant,
            begin: self.begin,
            delegate: self.delegate,
            role: self.role,
            window,
            _place: place,
        })
    }
}

impl AdmittedPut {
    /// Returns the tracing span of this put.
    pub(super) fn span(&self) -> Span {
        let in_trace = |trace: TraceParent| trace_span!(DEBUG, "put", trace, attempt = %self.begin.attempt);
        self.begin.trace.map_or_else(Span::none, in_trace)
    }

    /// Time limit for the whole put.
    pub(super) fn transfer_timeout(&self, plane: &DataPlane) -> std::time::Duration {
        let length = self.begin.length_hint.unwrap_or(self.grant.length_max);
        plane.settings().transfer_timeout(length)
    }

    /// Returns the length if the chunk is small enough to arrive in one frame.
    pub(super) fn small_length(&self) -> Option<usize> {
        let length = usize::try_from(self.begin.length_hint?).ok()?;
        (length <= PIPELINED_BYTES_MAX).then_some(length)
    }

    /// The node of the second replica, or this node if there is none.
    pub(super) fn replica_node(&self, plane: &DataPlane) -> NodeId {
        self.delegate.as_ref().map_or(plane.me(), |target| target.node)
    }

    /// Whether readers will ask this node before the node of the other replica.
    pub(super) fn is_preferred_by_readers(&self) -> bool {
        let Grant { operation, attempt, node, .. } = self.grant;
        match operation {
            Operation::WritePrimary { delegate: Some(other) } | Operation::WriteDelegate { primary: other } => {
                position(attempt, node) < position(attempt, other)
            }
            _ => true,
        }
    }

    /// The request to the delegate: the same request with the delegate's grant.
    pub(super) fn delegate_request(&self) -> PutBegin {
        PutBegin { grant: self.begin.delegate_grant.clone(), delegate_grant: Vec::new(), ..self.begin.clone() }
    }
}
