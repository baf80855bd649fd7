//! Receipts: signed statements of this node and of the delegate about the chunk that they stored.

use common::error::Kind;
use common::ids::NodeId;
use proto::bulk::grant::DataPlaneKeys;
use proto::bulk::message::{Failure, PutEnd};
use proto::bulk::receipt::{Copy, Receipt, Statement};
use proto::error::ErrorCode;

use super::admitted_put::AdmittedPut;
use crate::data_plane::server::DataPlane;
use chunkstore::record::Stored;

/// Signs this node's statement that `stored` is on stable storage, and adds the delegate's statement, if there is one.
/// Fails if the delegate's signature is not genuine or covers a different statement.
pub(super) fn build(
    plane: &DataPlane,
    admitted: &AdmittedPut,
    end: PutEnd,
    stored: &Stored,
    delegate: Option<&Receipt>,
) -> Result<Receipt, Failure> {
    let statement = Statement {
        upload: admitted.grant.upload,
        version: admitted.grant.version,
        index: admitted.grant.index,
        attempt: admitted.grant.attempt,
        length: end.length,
        digest: end.digest,
    };
    let keys = plane.context().keys();
    let key = keys.current().ok_or_else(|| {
        // This is unlikely: a key existed a moment ago, when the grant was verified.
        let message = "this node has no data-plane key to sign with";
        Failure::new(plane.me(), Kind::Retry, ErrorCode::NoKey, message)
    })?;
    let mut copies = vec![Copy::sign(&statement, plane.me(), stored.disk, key)];
    if let Some(delegate) = delegate {
        let expected = admitted.replica_node(plane);
        copies.push(confirmed_replica(&statement, delegate, expected, &keys).ok_or_else(|| {
            let message = "the delegate's receipt does not match the forwarded chunk";
            Failure::new(expected, Kind::Retry, ErrorCode::DelegateReceipt, message)
        })?);
    }
    Ok(Receipt { statement, copies })
}

/// Returns the replica that `delegate` confirms for `statement`. If this node does not yet have the key that the
/// delegate signed with, it passes the signature on unverified. The cluster leader verifies the signature.
fn confirmed_replica(
    statement: &Statement,
    delegate: &Receipt,
    expected: NodeId,
    keys: &DataPlaneKeys,
) -> Option<Copy> {
    match delegate.copies.as_slice() {
        [copy] if delegate.statement == *statement && copy.node == expected => {
            let genuine = keys.find(copy.key).is_none() || copy.is_genuine(statement, keys);
            genuine.then_some(*copy)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{AttemptId, ClusterUploadSeq, Digest, DiskId, Epoch, KeyId, VersionId};
    use proto::bulk::grant::DataPlaneKey;

    use super::*;

    #[test]
    fn only_the_delegates_receipt_for_the_same_chunk_confirms_a_copy() {
        let key = |id, secret| DataPlaneKey::new(KeyId::new(id), &[secret; 32]);
        let keys = DataPlaneKeys::new(vec![key(1, 7)]);
        let statement = Statement {
            upload: ClusterUploadSeq::new(1),
            version: VersionId::new(2),
            index: 3,
            attempt: AttemptId::new(Epoch::new(4), 5),
            length: 6,
            digest: Digest::new([7; 32]),
        };
        let disk = DiskId::new([9; 16]);
        let node = NodeId::new(8);
        let sign = |statement: &Statement, key: &DataPlaneKey| Receipt {
            statement: *statement,
            copies: vec![Copy::sign(statement, node, disk, key)],
        };
        let evaluate = |receipt: &Receipt| confirmed_replica(&statement, receipt, node, &keys).is_some();
        let good = sign(&statement, &key(1, 7));
        assert!(evaluate(&good));
        assert!(evaluate(&sign(&statement, &key(2, 9))), "a key that is not known here yet");

        assert!(!evaluate(&sign(&statement, &key(1, 8))), "forged");
        let other = Statement { digest: Digest::new([8; 32]), ..statement };
        assert!(!evaluate(&sign(&other, &key(1, 7))), "another chunk");
        let mut moved = good.clone();
        moved.copies[0].disk = DiskId::new([1; 16]);
        assert!(!evaluate(&moved), "another disk");
        let twice = Receipt { copies: [good.copies.clone(), good.copies.clone()].concat(), ..good.clone() };
        assert!(!evaluate(&twice), "two copies at one node");
        let none = Receipt { copies: Vec::new(), ..good.clone() };
        assert!(!evaluate(&none));
        let elsewhere = confirmed_replica(&statement, &good, NodeId::new(3), &keys);
        assert!(elsewhere.is_none(), "another node");
    }
}
