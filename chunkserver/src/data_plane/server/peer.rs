//! The identity of a connection's peer.

use common::ids::NodeId;
use rustls::pki_types::CertificateDer;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Peer {
    /// Any client. Its grants determine its permissions.
    Client,
    /// A node of this cluster. The peer stated this node id in its hello frame and has the matching key.
    Node(NodeId),
}

/// The id and certificates of a peer that claims to be a node, but whose key is not recognised as that node's.
pub(super) struct NodeClaim {
    pub(super) node: NodeId,
    pub(super) certificates: Vec<CertificateDer<'static>>,
}
