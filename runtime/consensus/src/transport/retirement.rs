//! Marks and recognizes the error that a retired member receives.

use common::ids::NodeId;
use tonic::Status;

/// Metadata key whose value is the id of the retired member.
const HEADER: &str = "dbfs-retired-member";

/// The text that follows `node N` in the refusal's message.
pub(crate) const WAS_RETIRED: &str = "was retired from the group permanently";

/// Marks `refusal` as addressed to the retired member `node`.
pub(crate) fn mark(mut refusal: Status, node: NodeId) -> Status {
    refusal.metadata_mut().insert(HEADER, node.get().into());
    refusal
}

/// Returns this member's id if `refusal` means that the member was retired. `refusal` is the leader's reply to an
/// announcement or a join.
pub(crate) fn recognize(refusal: &Status) -> Option<NodeId> {
    refusal.metadata().get(HEADER)?.to_str().ok()?.parse().ok().map(NodeId::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marked_refusal_is_recognized_regardless_of_its_message() {
        let refusal = Status::permission_denied("the group has forgotten node 7");
        assert_eq!(recognize(&refusal), None);
        assert_eq!(recognize(&mark(refusal, NodeId::new(7))), Some(NodeId::new(7)));
    }
}
