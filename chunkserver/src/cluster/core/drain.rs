//! Decides whether a node may be drained, and whether a drained node may be switched off.
//!
//! Invariant (P1): the remaining nodes can hold every copy, so the drain terminates and uploads succeed meanwhile.

use common::units::ByteCount;
use proto::erasure::Code;

/// Why a node may not be drained.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("only {left} writable nodes would remain, but every chunk needs {wanted} copies")]
    NotEnoughNodes { left: usize, wanted: usize },
    #[error("only {left} writable nodes would remain, but the erasure code {code} needs {} nodes", .code.width())]
    CodeTooWide { left: usize, code: Code },
    #[error(
        "the other nodes have room for {}, but this one holds {}",
        ByteCount::new(*.free_bytes),
        ByteCount::new(*.used_bytes)
    )]
    NoSpace { free_bytes: u64, used_bytes: u64 },
}

/// Checks that the remaining nodes can hold `wanted` copies of each chunk. `others` has the free bytes of each
/// remaining writable node; `used_bytes` is the data on the node to drain.
pub(crate) fn check(others: &[u64], wanted: usize, used_bytes: u64) -> Result<(), Refusal> {
    let free_bytes = others.iter().copied().fold(0, u64::saturating_add);
    if others.len() < wanted {
        return Err(Refusal::NotEnoughNodes { left: others.len(), wanted });
    }
    if free_bytes < used_bytes {
        return Err(Refusal::NoSpace { free_bytes, used_bytes });
    }
    Ok(())
}

/// Checks that `left` nodes suffice for the widest erasure code in use.
pub(crate) fn check_code(left: usize, widest: Option<Code>) -> Result<(), Refusal> {
    widest.filter(|code| left < code.width() as usize).map_or(Ok(()), |code| Err(Refusal::CodeTooWide { left, code }))
}

/// Why the copies on a draining disk cannot be replaced or dropped at present.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error(
        "some chunks are unreadable (`dbfs heal status --files` lists their files; `dbfs heal write-off` deletes lost ones)"
    )]
    Unreadable,
    #[error(
        "a disk with copies is offline; they stay recorded until the disk returns or `forget_disk_after` has passed"
    )]
    DiskOffline,
    #[error("too few other nodes are running to hold every copy")]
    TooFewNodes,
    #[error("no other writable node has space for some chunks")]
    NoSpace,
    #[error("copying some chunks fails repeatedly (the logs of the nodes show why)")]
    CopiesFail,
    #[error("some chunks have their other copies on a silent node")]
    SilentHolder,
    #[error("a node has not reported the contents of its disks yet")]
    NoInventory,
    #[error("nothing is dropped, because a node stores chunks that the cluster never planned")]
    ReclaimHeld,
}

/// The cluster's dependencies on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct NodeDependencies {
    /// Copies that the log still assigns to the node.
    pub(crate) copies: u64,
    /// Key-value stores that have a replica on the node.
    pub(crate) stores: usize,
    pub(crate) leads: bool,
    pub(crate) votes: bool,
    /// Whether another node can replace this node as a voter.
    pub(crate) has_substitute: bool,
    pub(crate) other_voters: usize,
    /// How many of the other voters are reachable from the leader.
    pub(crate) other_voters_up: usize,
}

impl NodeDependencies {
    /// Returns why the cluster still needs the node, or `None` if it does not.
    pub(crate) fn needed_because(&self) -> Option<String> {
        if self.copies > 0 {
            return Some(format!("copies still to be moved: {}", self.copies));
        }
        if self.stores > 0 {
            return Some(format!("key-value stores still to be moved: {}", self.stores));
        }
        let hands_over = || (self.votes && self.has_substitute).then(|| "another node takes over its vote".to_owned());
        self.vote_needed_because().or_else(hands_over)
    }

    /// Returns why the cluster still needs the node as a voter or leader, regardless of the data on it.
    pub(crate) fn vote_needed_because(&self) -> Option<String> {
        let (up, others) = (self.other_voters_up, self.other_voters);
        if self.leads {
            Some("it leads the cluster".to_owned())
        } else if self.votes && up * 2 <= others + 1 {
            Some(format!("its vote is needed: {up} of the {others} other voters answer"))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_drained_only_if_the_others_can_hold_everything() {
        assert_eq!(check(&[10, 10], 2, 20), Ok(()));
        assert_eq!(check(&[100], 2, 0), Err(Refusal::NotEnoughNodes { left: 1, wanted: 2 }));
        assert_eq!(check(&[10, 10], 2, 21), Err(Refusal::NoSpace { free_bytes: 20, used_bytes: 21 }));
    }

    #[test]
    fn a_machine_is_switched_off_only_if_nothing_needs_it() {
        let idle = NodeDependencies { votes: true, other_voters: 2, other_voters_up: 2, ..NodeDependencies::default() };
        assert_eq!(idle.needed_because(), None, "two of three voters are a majority");
        let reason = |duties: NodeDependencies| duties.needed_because().unwrap_or_default();
        assert!(reason(NodeDependencies { copies: 3, ..idle }).contains("to be moved: 3"));
        assert!(reason(NodeDependencies { stores: 2, ..idle }).contains("stores still to be moved: 2"));
        assert!(reason(NodeDependencies { leads: true, ..idle }).contains("leads"));
        assert!(reason(NodeDependencies { other_voters_up: 1, ..idle }).contains("1 of the 2"));
        let replaced = NodeDependencies { has_substitute: true, ..idle };
        assert!(reason(replaced).contains("takes over") && replaced.vote_needed_because().is_none());
        assert_eq!(
            NodeDependencies { votes: false, other_voters: 3, other_voters_up: 1, ..idle }.needed_because(),
            None
        );
    }
}
