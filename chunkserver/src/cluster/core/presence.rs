//! Decides which nodes become suspect or dead, by the time since their last heartbeat.
//!
//! Invariant: the time without heartbeats is measured on the leader's monotonic clock, and only during its leadership.
//! A new leader has received no heartbeats yet, so it gives every node a grace period first (P7).

use std::time::Duration;

use common::ids::NodeId;
use common::lifecycle::{Node, NodeEvent};
use common::time::Instant;

/// Limits on the silence of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SilenceLimits {
    /// Silence after which a node becomes suspect.
    pub(crate) suspect_after: Duration,
    /// Silence after which a node becomes dead.
    pub(crate) dead_after: Duration,
}

/// A node and its last heartbeat to this leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LastHeartbeat {
    pub(crate) node: NodeId,
    pub(crate) state: Node,
    /// Time of its last heartbeat; `None` if there was none since this leadership began.
    pub(crate) at: Option<Instant>,
}

/// Returns the state changes due at `now`, under a leadership that began at `since`.
pub(crate) fn due_transitions(
    now: Instant,
    since: Instant,
    patience: SilenceLimits,
    nodes: &[LastHeartbeat],
) -> Vec<(NodeId, NodeEvent)> {
    let grace_ends = since + patience.suspect_after;
    nodes
        .iter()
        .filter_map(|heard| {
            let silent = now.since(heard.at.unwrap_or_default().max(grace_ends));
            let event = match heard.state {
                Node::Live | Node::Draining if silent >= patience.suspect_after => NodeEvent::Suspect,
                Node::Suspect | Node::Joining if silent >= patience.dead_after => NodeEvent::Die,
                Node::Live | Node::Draining | Node::Suspect | Node::Joining => return None,
                // No decision depends on the heartbeats of these nodes.
                Node::Dead | Node::Drained | Node::Gone => return None,
            };
            Some((heard.node, event))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: SilenceLimits =
        SilenceLimits { suspect_after: Duration::from_secs(2), dead_after: Duration::from_secs(30) };

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    fn transition_at(now: u64, state: Node, heard: Option<u64>) -> Option<NodeEvent> {
        let heard = LastHeartbeat { node: NodeId::new(1), state, at: heard.map(at) };
        due_transitions(at(now), at(100), PATIENCE, &[heard]).first().map(|(_, event)| *event)
    }

    #[test]
    fn silent_node_becomes_suspect_and_then_dead() {
        assert_eq!(transition_at(111, Node::Live, Some(110)), None);
        assert_eq!(transition_at(112, Node::Live, Some(110)), Some(NodeEvent::Suspect));
        assert_eq!(transition_at(139, Node::Suspect, Some(110)), None);
        assert_eq!(transition_at(140, Node::Suspect, Some(110)), Some(NodeEvent::Die));
        assert_eq!(transition_at(999, Node::Dead, Some(110)), None);
        assert_eq!(transition_at(112, Node::Draining, Some(110)), Some(NodeEvent::Suspect));
        assert_eq!(transition_at(999, Node::Drained, Some(110)), None, "a drained node may be switched off");
    }

    #[test]
    fn new_leader_gives_nodes_a_grace_period_for_heartbeats() {
        assert_eq!(transition_at(103, Node::Live, None), None);
        assert_eq!(transition_at(104, Node::Live, None), Some(NodeEvent::Suspect));
        assert_eq!(transition_at(131, Node::Suspect, None), None);
        assert_eq!(transition_at(132, Node::Suspect, None), Some(NodeEvent::Die));
    }
}
