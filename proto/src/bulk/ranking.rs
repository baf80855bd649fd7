//! Rendezvous hashing (Thaler and Ravishankar, 1998): chooses the nodes that cache a chunk, and the replica that
//! readers prefer.
//!
//! All nodes and clients compute the same order without coordination. Adding or removing one of N nodes changes the
//! first choice for only 1/N of the keys.
//!
//! The key is hashed with each node id, and the node with the highest BLAKE3 digest comes first.
//!
//! Because all readers prefer the same replica, only one node holds a chunk in its page cache. The cost is that the
//! other replicas are rarely read, so damage to those replicas is usually found only by scrubbing.

use common::ids::{AttemptId, NodeId};

/// Sorts `nodes` by their rendezvous hash for `key`, best first.
pub fn rank<T>(key: AttemptId, nodes: &mut [T], id: impl Fn(&T) -> NodeId) {
    nodes.sort_by_cached_key(|node| position(key, id(node)));
}

/// The sort key of `node` for `key`: the inverted digest. The node with the lowest value is the first choice.
pub fn position(key: AttemptId, node: NodeId) -> u64 {
    let mut score = [0; 8];
    blake3::Hasher::new().update(&key.to_bytes()).update(&node.get().to_be_bytes()).finalize_xof().fill(&mut score);
    !u64::from_be_bytes(score)
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    #[test]
    fn fifth_node_takes_a_fifth_of_the_keys_and_no_other_key_moves() {
        let owner = |key, count| {
            let mut nodes: Vec<u64> = (1..=count).collect();
            rank(AttemptId::new(Epoch::new(7), key), &mut nodes, |node| NodeId::new(*node));
            nodes[0]
        };
        let mut shares = [0; 5];
        for key in 0..5000 {
            let (before, after) = (owner(key, 4), owner(key, 5));
            assert!(after == before || after == 5, "key {key} moved from {before} to {after}");
            shares[after as usize - 1] += 1;
        }
        assert!(shares.iter().all(|share| (900..=1100).contains(share)), "{shares:?}");
    }
}
