//! Administrative commands for nodes.

use common::ids::{Digest, DiskId};
use proto::names::v1 as wire;

/// A command that an administrator can issue for a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeOrder {
    /// Copies the node's chunks elsewhere and places no new ones on it. With a disk id, applies only to that disk.
    Drain(Option<DiskId>),
    /// Cancels the drain.
    Undrain(Option<DiskId>),
    /// Removes the node from the cluster permanently.
    Decommission {
        /// Accept the loss of data that only this node holds.
        accept_loss: bool,
        /// Revoke the node's key, so that it can never be used to join the group again.
        revoke: bool,
    },
    /// Prefers the node as a voter over members that are not preferred.
    AddVoter,
    /// Moves the node's vote to another member.
    RemoveVoter,
    /// Transfers leadership to the node.
    Lead,
    /// Accepts the key with this digest for the node, to replace a lost key.
    AcceptKey(Digest),
}

impl NodeOrder {
    /// The request for this command, without the target node.
    pub(super) fn into_request(self) -> wire::OrderNodeRequest {
        let mut request = wire::OrderNodeRequest::default();
        let verb = match self {
            NodeOrder::Drain(disk) | NodeOrder::Undrain(disk) => {
                request.disk_id = disk.map(|disk| disk.bytes().to_vec().into()).unwrap_or_default();
                if matches!(self, NodeOrder::Drain(_)) { wire::NodeVerb::Drain } else { wire::NodeVerb::Undrain }
            }
            NodeOrder::Decommission { accept_loss, revoke } => {
                (request.accept_loss, request.revoke) = (accept_loss, revoke);
                wire::NodeVerb::Decommission
            }
            NodeOrder::AddVoter => wire::NodeVerb::AddVoter,
            NodeOrder::RemoveVoter => wire::NodeVerb::RemoveVoter,
            NodeOrder::Lead => wire::NodeVerb::Lead,
            NodeOrder::AcceptKey(key) => {
                request.public_key = key.bytes().to_vec().into();
                wire::NodeVerb::AcceptKey
            }
        };
        request.verb = verb.into();
        request
    }
}
