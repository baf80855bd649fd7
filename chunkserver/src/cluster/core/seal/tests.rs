//! Tests of every kind of invalid receipt.

use common::ids::{AttemptId, Epoch, KeyId};
use proto::bulk::grant::DataPlaneKey;
use proto::bulk::receipt::{Copy, Statement};

use super::*;

const CHUNK: u64 = 4096;

struct Case {
    keys: DataPlaneKeys,
    disks: BTreeMap<(NodeId, DiskId), bool>,
    receipts: Vec<Receipt>,
    size: u64,
    digest: Digest,
    size_max: Option<u64>,
    copies_min: usize,
}

fn disk(node: u64) -> DiskId {
    DiskId::new([node as u8; 16])
}

fn key(id: u64) -> DataPlaneKey {
    DataPlaneKey::new(KeyId::new(id), &[id as u8; 32])
}

fn receipt(index: u32, content: &[u8], nodes: &[u64]) -> Receipt {
    let mut hasher = digest::ChunkHasher::new(u64::from(index) * CHUNK);
    hasher.update(content);
    let statement = Statement {
        upload: ClusterUploadSeq::new(5),
        version: VersionId::new(6),
        index,
        attempt: AttemptId::new(Epoch::new(1), u64::from(index)),
        length: content.len() as u64,
        digest: hasher.finish(),
    };
    signed(statement, nodes)
}

fn signed(statement: Statement, nodes: &[u64]) -> Receipt {
    let copies = nodes.iter().map(|node| Copy::sign(&statement, NodeId::new(*node), disk(*node), &key(1))).collect();
    Receipt { statement, copies }
}

impl Case {
    /// A file of `size` bytes whose chunks are on nodes 1 and 2.
    fn new(size: usize) -> Self {
        let file: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
        let receipts =
            (0..).zip(file.chunks(CHUNK as usize)).map(|(index, content)| receipt(index, content, &[1, 2])).collect();
        Self {
            keys: DataPlaneKeys::new(vec![key(2), key(1)]),
            disks: (1..=3).map(|node| ((NodeId::new(node), disk(node)), true)).collect(),
            receipts,
            size: size as u64,
            digest: Digest::new(*blake3::hash(&file).as_bytes()),
            size_max: None,
            copies_min: 2,
        }
    }

    fn evaluate(&self) -> Result<Verdict, Refusal> {
        let terms = SealRequirements {
            number: ClusterUploadSeq::new(5),
            version: VersionId::new(6),
            chunk_bytes: CHUNK,
            size_max: self.size_max,
            copies_min: self.copies_min,
            keys: &self.keys,
            disks: &self.disks,
        };
        let claim =
            ClaimedContent { receipts: &self.receipts, kept: &BTreeMap::new(), size: self.size, digest: self.digest };
        evaluate(&terms, &claim)
    }

    fn chunks_to_resend(&self) -> Vec<u32> {
        match self.evaluate() {
            Ok(Verdict::NeedChunks(need)) => need,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn complete_files_are_sealable() {
    for size in [0, 1, 4096, 4097, 3 * 4096, 5 * 4096 + 17] {
        let case = Case::new(size);
        let Ok(Verdict::Sealable(copies)) = case.evaluate() else {
            panic!("{size} bytes: {:?}", case.evaluate());
        };
        assert_eq!(copies.len(), size.div_ceil(4096));
        assert!(copies.iter().all(|chunk| chunk.len() == 2));
    }
}

#[test]
fn missing_chunks_and_wrong_lengths_are_refused() {
    let mut case = Case::new(3 * 4096);
    case.receipts.remove(1);
    assert_eq!(case.evaluate(), Err(Refusal::OutOfOrder { at: 1, index: 2 }));

    let mut case = Case::new(3 * 4096);
    case.receipts[1].statement.length = 7;
    assert!(matches!(case.evaluate(), Err(Refusal::Length { index: 1, .. })));

    let mut case = Case::new(4096);
    case.receipts[0].statement.length = 0;
    assert!(matches!(case.evaluate(), Err(Refusal::Length { index: 0, .. })));

    let mut case = Case::new(3 * 4096);
    case.receipts.pop();
    assert!(matches!(case.evaluate(), Err(Refusal::Size { .. })));
}

#[test]
fn stale_foreign_and_forged_receipts_are_not_accepted() {
    let mut case = Case::new(2 * 4096);
    let statement = Statement { upload: ClusterUploadSeq::new(4), ..case.receipts[1].statement };
    case.receipts[1] = signed(statement, &[1, 2]);
    assert_eq!(case.evaluate(), Ok(Verdict::NeedChunks(vec![1])));

    let mut case = Case::new(2 * 4096);
    let statement = Statement { version: VersionId::new(9), ..case.receipts[0].statement };
    case.receipts[0] = signed(statement, &[1, 2]);
    assert_eq!(case.evaluate(), Err(Refusal::Foreign { index: 0 }));

    let mut case = Case::new(2 * 4096);
    case.receipts[0].statement.attempt = AttemptId::new(Epoch::new(1), 77);
    assert_eq!(case.evaluate(), Err(Refusal::Forged { index: 0 }));

    let mut case = Case::new(2 * 4096);
    case.receipts[0].copies[1].node = NodeId::new(3);
    case.receipts[0].copies[1].disk = disk(3);
    assert_eq!(case.evaluate(), Err(Refusal::Forged { index: 0 }));
}

#[test]
fn wrong_digest_or_exceeded_reservation_is_refused() {
    let mut case = Case::new(2 * 4096);
    case.digest = Digest::new([0; 32]);
    assert_eq!(case.evaluate(), Err(Refusal::Digest));
    let mut case = Case::new(0);
    case.digest = Digest::new([0; 32]);
    assert_eq!(case.evaluate(), Err(Refusal::Digest));
    let mut case = Case::new(5000);
    case.size_max = Some(4999);
    assert!(matches!(case.evaluate(), Err(Refusal::OverReservation { .. })));
    case.size_max = Some(5000);
    assert!(case.evaluate().is_ok());
    // An exhausted quota allows 0 bytes, which must not be treated as no limit.
    case.size_max = Some(0);
    assert!(matches!(case.evaluate(), Err(Refusal::OverReservation { .. })));
    let mut empty = Case::new(0);
    empty.size_max = Some(0);
    assert!(empty.evaluate().is_ok());
}

#[test]
fn seal_requests_under_replicated_chunks_again() {
    let mut case = Case::new(3 * 4096);
    // Node 2 is suspect: its copies are recorded but do not count.
    case.disks.insert((NodeId::new(2), disk(2)), false);
    let last = case.receipts[2].statement;
    case.receipts[2] = signed(last, &[1, 3]);
    assert_eq!(case.chunks_to_resend(), [0, 1]);
    case.copies_min = 1;
    assert!(matches!(case.evaluate(), Ok(Verdict::Sealable(_))));

    // Node 2 came back with an empty disk.
    let mut case = Case::new(4096);
    case.disks.remove(&(NodeId::new(2), disk(2)));
    assert_eq!(case.chunks_to_resend(), [0]);

    // Two copies on one node count as one.
    let mut case = Case::new(4096);
    case.receipts[0] = receipt(0, &[7; 4096], &[1, 1]);
    assert_eq!(case.chunks_to_resend(), [0]);

    // A copy does not count if the key that authenticated it is no longer known.
    let mut case = Case::new(4096);
    case.keys = DataPlaneKeys::new(vec![key(2)]);
    assert_eq!(case.chunks_to_resend(), [0]);
}
