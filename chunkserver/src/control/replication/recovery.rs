//! Rebuilds the receipts that an earlier leader had collected, from the replicas on the nodes' disks.
//!
//! Invariant (P1): each node signs only its own replicas, and the seal checks these receipts like any others. A node
//! that does not answer leaves a receipt with too few replicas. That chunk is then stored again from those that remain.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{AttemptId, NodeId, UploadId};
use futures::future::{BoxFuture, Shared, join_all};
use proto::bulk::receipt::Receipt;
use proto::nodes::v1 as wire;

use super::order::ask_node;
use super::puller::Puller;

/// How long a node may be silent. The previous leader usually is, and all resumed copies wait for it.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// A smaller file is fetched again sooner than the search ends.
pub(super) const FILE_BYTES_MIN: u64 = 4 << 20;

/// At most one receipt for each chunk of an upload.
type Receipts = BTreeMap<UploadId, Vec<Receipt>>;

/// One search for all resumed copies, because it examines every record of every node.
pub(super) type Recovery = Shared<BoxFuture<'static, Arc<Receipts>>>;

pub(super) async fn recover(puller: Arc<Puller>, upload_ids: Vec<u64>) -> Arc<Receipts> {
    if upload_ids.is_empty() {
        return Arc::default();
    }
    let Ok(topology) = puller.links.cluster.topology.view().await else { return Arc::default() };
    let mut searches = Vec::new();
    for node in topology.nodes.keys() {
        searches.push(search_node(&puller, *node, upload_ids.clone()));
    }
    Arc::new(merge(join_all(searches).await.concat()))
}

/// Returns the receipts that `node` has sent, even if it then fails.
async fn search_node(puller: &Puller, node: NodeId, upload_ids: Vec<u64>) -> Vec<Receipt> {
    let own = puller.links.cluster.node_id();
    let mut request = wire::FindPulledRequest { leader_id: own.get(), upload_ids, after: Bytes::new() };
    let mut receipts = Vec::new();
    loop {
        let reply = if node == own {
            // Without a match, the search never waits.
            tokio::task::yield_now().await;
            Box::pin(puller.find(&request)).await
        } else {
            Box::pin(ask_node(&puller.links, node, SILENCE_MAX, &request)).await
        };
        let page = match reply {
            Ok(page) => page,
            Err(error) => {
                tracing::debug!(%node, %error, "cannot find the chunks of interrupted copies");
                return receipts;
            }
        };
        receipts.extend(page.receipts.iter().filter_map(|receipt| Receipt::try_from(receipt).ok()));
        if page.next.is_empty() {
            return receipts;
        }
        request.after = page.next;
    }
}

/// Joins the replicas of each attempt, and keeps the attempt with the most replicas for each chunk.
fn merge(found: Vec<Receipt>) -> Receipts {
    let mut attempts: BTreeMap<AttemptId, Receipt> = BTreeMap::new();
    for Receipt { statement, copies } in found {
        let joined = attempts.entry(statement.attempt).or_insert(Receipt { statement, copies: Vec::new() });
        if joined.statement == statement {
            joined.copies.extend(copies);
        }
    }
    let mut best_first = Vec::from_iter(attempts.into_values());
    best_first.sort_by_key(|it| (it.statement.version, it.statement.index, std::cmp::Reverse(it.copies.len())));
    best_first.dedup_by_key(|it| (it.statement.version, it.statement.index));
    let mut receipts = Receipts::new();
    for receipt in best_first {
        receipts.entry(receipt.statement.version.upload()).or_default().push(receipt);
    }
    receipts
}

#[cfg(test)]
mod tests {
    use common::ids::{ClusterUploadSeq, Digest, DiskId, Epoch, KeyId};
    use proto::bulk::receipt::{Copy, Statement};

    use super::*;

    fn replica(upload: u64, index: u32, attempt: u64, node: u64) -> Receipt {
        let statement = Statement {
            upload: ClusterUploadSeq::new(upload),
            version: UploadId::new(upload).version(),
            index,
            attempt: AttemptId::new(Epoch::new(1), attempt),
            length: 1,
            digest: Digest::new([1; 32]),
        };
        let copy = Copy { node: NodeId::new(node), disk: DiskId::new([1; 16]), key: KeyId::new(1), mac: [0; 32] };
        Receipt { statement, copies: vec![copy] }
    }

    #[test]
    fn each_chunk_gets_the_attempt_with_the_most_replicas() {
        let found = vec![replica(7, 0, 1, 1), replica(7, 1, 3, 1), replica(7, 0, 2, 2), replica(8, 0, 4, 2)];
        let merged = merge([found, vec![replica(7, 0, 2, 3)]].concat());
        let nodes = |upload| {
            let of_chunk = |receipt: &Receipt| Vec::from_iter(receipt.copies.iter().map(|copy| copy.node.get()));
            Vec::from_iter(merged[&UploadId::new(upload)].iter().map(of_chunk))
        };
        assert_eq!(nodes(7), [vec![2, 3], vec![1]]);
        assert_eq!(nodes(8), [vec![2]]);
    }
}
