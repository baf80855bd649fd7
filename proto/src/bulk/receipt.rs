//! Receipts prove what nodes have stored. Each node that holds a copy authenticates the same statement together with
//! its own node and disk ids. Only the cluster's nodes have the data-plane key, so a client cannot forge a receipt that
//! the leader accepts (P1).
//!
//! A receipt is a `ChunkReceipt` of `files.proto`. Each replica in it has an HMAC-SHA-256, computed with the data-plane
//! key over these fields: `dbfs-receipt-1:`, upload number (8), version id (8), chunk index (4), attempt id (16),
//! length (8), digest (32), node (8) and disk (16). Sizes are in bytes, and integers are big endian.

use bytes::BufMut;
use common::ids::{AttemptId, ClusterUploadSeq, Digest, DiskId, KeyId, NodeId, VersionId};

use super::grant::{DataPlaneKey, DataPlaneKeys};
use crate::files::v1 as wire;

const CONTEXT: &[u8] = b"dbfs-receipt-1:";

/// Describes a stored chunk; every node that holds a copy authenticates the same statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Statement {
    /// The upload's number in its cluster.
    pub upload: ClusterUploadSeq,
    /// The version that the chunk belongs to.
    pub version: VersionId,
    /// The chunk's index in the version.
    pub index: u32,
    /// The attempt that succeeded.
    pub attempt: AttemptId,
    /// Bytes of payload.
    pub length: u64,
    /// BLAKE3 chaining value of the chunk at its offset in the file.
    pub digest: Digest,
}

/// One node's authenticated statement that it holds the chunk on stable storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Copy {
    /// The node.
    pub node: NodeId,
    /// The node's disk that holds the chunk.
    pub disk: DiskId,
    /// The id of the key with which `mac` was computed.
    pub key: KeyId,
    /// HMAC-SHA-256 over statement, node and disk.
    pub mac: [u8; 32],
}

impl Copy {
    /// Authenticates `statement` for `node` and `disk`.
    pub fn sign(statement: &Statement, node: NodeId, disk: DiskId, key: &DataPlaneKey) -> Self {
        let mac = key.mac(CONTEXT, &statement.mac_input(node, disk));
        Self { node, disk, key: key.id(), mac }
    }

    /// Whether the MAC is valid, so that the statement really comes from the node.
    pub fn is_genuine(&self, statement: &Statement, keys: &DataPlaneKeys) -> bool {
        let message = statement.mac_input(self.node, self.disk);
        keys.find(self.key).is_some_and(|key| key.verify(CONTEXT, &message, &self.mac))
    }
}

/// A statement, with a MAC from each node that holds a copy. The primary comes first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// The stored chunk.
    pub statement: Statement,
    /// One per node, the primary's first.
    pub copies: Vec<Copy>,
}

/// A receipt from the wire has an invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the receipt for chunk {index} is malformed: {field}")]
pub struct Malformed {
    index: u32,
    field: &'static str,
}

impl Statement {
    fn mac_input(&self, node: NodeId, disk: DiskId) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + 8 + 4 + 16 + 8 + 32 + 8 + 16);
        out.put_u64(self.upload.get());
        out.put_u64(self.version.get());
        out.put_u32(self.index);
        out.put_slice(&self.attempt.to_bytes());
        out.put_u64(self.length);
        out.put_slice(self.digest.bytes());
        out.put_u64(node.get());
        out.put_slice(disk.bytes());
        out
    }
}

impl From<&Receipt> for wire::ChunkReceipt {
    fn from(receipt: &Receipt) -> Self {
        let statement = &receipt.statement;
        Self {
            upload_number: statement.upload.get(),
            version: statement.version.get(),
            index: statement.index,
            attempt: statement.attempt.to_bytes().to_vec().into(),
            length: statement.length,
            digest: statement.digest.bytes().to_vec().into(),
            copies: receipt.copies.iter().map(wire::ReceiptCopy::from).collect(),
        }
    }
}

impl From<&Copy> for wire::ReceiptCopy {
    fn from(copy: &Copy) -> Self {
        Self {
            node_id: copy.node.get(),
            disk_id: copy.disk.bytes().to_vec().into(),
            key_id: copy.key.get(),
            mac: copy.mac.to_vec().into(),
        }
    }
}

impl TryFrom<&wire::ChunkReceipt> for Receipt {
    type Error = Malformed;
    fn try_from(wire: &wire::ChunkReceipt) -> Result<Self, Malformed> {
        let bad = |field| Malformed { index: wire.index, field };
        let statement = Statement {
            upload: ClusterUploadSeq::new(wire.upload_number),
            version: VersionId::new(wire.version),
            index: wire.index,
            attempt: AttemptId::try_from(wire.attempt.as_ref()).map_err(|_| bad("attempt"))?,
            length: wire.length,
            digest: Digest::try_from(wire.digest.as_ref()).map_err(|_| bad("digest"))?,
        };
        let copies = wire
            .copies
            .iter()
            .map(|copy| {
                Ok(Copy {
                    node: NodeId::new(copy.node_id),
                    disk: DiskId::try_from(copy.disk_id.as_ref()).map_err(|_| bad("disk"))?,
                    key: KeyId::new(copy.key_id),
                    mac: copy.mac.as_ref().try_into().map_err(|_| bad("mac"))?,
                })
            })
            .collect::<Result<_, _>>()?;
        Ok(Self { statement, copies })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Epoch;

    #[test]
    fn copy_signature_is_invalid_if_any_field_changes() {
        let key = DataPlaneKey::new(KeyId::new(1), &[3; 32]);
        let keys = DataPlaneKeys::new(vec![key.clone()]);
        let statement = Statement {
            upload: ClusterUploadSeq::new(1),
            version: VersionId::new(2),
            index: 3,
            attempt: AttemptId::new(Epoch::new(4), 5),
            length: 6,
            digest: Digest::new([7; 32]),
        };
        let copy = Copy::sign(&statement, NodeId::new(8), DiskId::new([9; 16]), &key);
        assert!(copy.is_genuine(&statement, &keys));
        let changes: [fn(&mut Statement, &mut Copy); 8] = [
            |statement, _| statement.upload = ClusterUploadSeq::new(2),
            |statement, _| statement.version = VersionId::new(3),
            |statement, _| statement.index = 4,
            |statement, _| statement.attempt = AttemptId::new(Epoch::new(4), 6),
            |statement, _| statement.length = 7,
            |statement, _| statement.digest = Digest::new([8; 32]),
            |_, copy| copy.node = NodeId::new(9),
            |_, copy| copy.disk = DiskId::new([8; 16]),
        ];
        for change in changes {
            let (mut other, mut moved) = (statement, copy);
            change(&mut other, &mut moved);
            assert!(!moved.is_genuine(&other, &keys), "{other:?} {moved:?}");
        }
        let receipt = Receipt { statement, copies: vec![copy] };
        assert_eq!(Receipt::try_from(&wire::ChunkReceipt::from(&receipt)), Ok(receipt));
    }
}
