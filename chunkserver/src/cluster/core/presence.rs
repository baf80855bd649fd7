//! Decides which nodes become suspect or dead, by the time since their last heartbeat.
//!
//! Invariant: the time without heartbeats is measured on the leader's monotonic clock, and only during its leadership.
//! A new leader has received no heartbeats yet, so it gives every node a grace period first (P7). Heartbeats need
//! connections to the leader, and Raft uses connections from it. If most nodes that answer Raft send no heartbeats, the
//! fault is the leader's, and none of them is declared dead (P16). Pauses of the leader delay a node's death, but
//! cannot prevent it.

use std::collections::BTreeMap;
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
    /// Whether the node answers the leader's Raft messages; false for the leader itself.
    pub(crate) answers_raft: bool,
}

/// Keeps the time in which the leader did not run from counting as the silence of its nodes.
#[derive(Default)]
pub(crate) struct LeaderPauses {
    /// The length of the pauses since the last call of [`Self::discount`].
    pending: Duration,
    discounts: BTreeMap<NodeId, Discount>,
}

#[derive(Clone, Copy)]
struct Discount {
    /// The node's last heartbeat at the time of the latest pause.
    heartbeat: Option<Instant>,
    /// The node's silence does not count before this time.
    until: Instant,
}

impl LeaderPauses {
    pub(crate) fn record(&mut self, pause: Duration) {
        self.pending += pause;
    }

    /// Postpones the start of each node's silence. The first pause after a node's heartbeat restarts its silence, with
    /// a `grace` period. Further pauses deduct only their length, because a busy leader may pause again and again.
    pub(crate) fn discount(&mut self, now: Instant, grace: Duration, nodes: &mut [LastHeartbeat]) {
        let pause = std::mem::take(&mut self.pending);
        for heard in nodes {
            if !pause.is_zero() {
                let earlier = self.discounts.get(&heard.node).filter(|earlier| earlier.heartbeat == heard.at);
                let until = earlier.map_or(now + grace, |earlier| earlier.until + pause);
                self.discounts.insert(heard.node, Discount { heartbeat: heard.at, until });
            }
            heard.at = heard.at.max(self.discounts.get(&heard.node).map(|discount| discount.until));
        }
    }
}

/// Returns the state changes due at `now`, under a leadership that began at `since`.
pub(crate) fn due_transitions(
    now: Instant,
    since: Instant,
    patience: SilenceLimits,
    nodes: &[LastHeartbeat],
) -> Vec<(NodeId, NodeEvent)> {
    let grace_ends = since + patience.suspect_after;
    let silence = |heard: &LastHeartbeat| now.since(heard.at.unwrap_or_default().max(grace_ends));
    let running = || nodes.iter().filter(|heard| heard.answers_raft);
    let is_deaf = running().filter(|heard| silence(heard) >= patience.suspect_after).count() * 2 > running().count();
    nodes
        .iter()
        .filter_map(|heard| {
            let silent = silence(heard);
            let patience = match heard.answers_raft {
                true if is_deaf => SilenceLimits { suspect_after: patience.dead_after, dead_after: Duration::MAX },
                // The other nodes' last heartbeats came later, so it takes longer to see that they are silent too.
                true => SilenceLimits { suspect_after: patience.suspect_after * 2, ..patience },
                false => patience,
            };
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
        let heard = LastHeartbeat { node: NodeId::new(1), state, at: heard.map(at), answers_raft: false };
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
    fn leader_that_hears_nobody_does_not_blame_nodes_that_answer_raft() {
        let blamed = |now, state, heard: [u64; 2]| {
            let node = |heard| LastHeartbeat { node: NodeId::new(1), state, at: Some(at(heard)), answers_raft: true };
            due_transitions(at(now), at(100), PATIENCE, &heard.map(node)).len()
        };
        for now in 111..140 {
            assert_eq!(blamed(now, Node::Live, [110, 111]), 0, "at second {now}");
        }
        assert_eq!(blamed(999, Node::Suspect, [110, 111]), 0);
        assert_eq!(blamed(114, Node::Live, [110, 114]), 1, "the leader hears the other node");
        assert_eq!(blamed(140, Node::Suspect, [110, 140]), 1);
    }

    #[test]
    fn new_leader_gives_nodes_a_grace_period_for_heartbeats() {
        assert_eq!(transition_at(103, Node::Live, None), None);
        assert_eq!(transition_at(104, Node::Live, None), Some(NodeEvent::Suspect));
        assert_eq!(transition_at(131, Node::Suspect, None), None);
        assert_eq!(transition_at(132, Node::Suspect, None), Some(NodeEvent::Die));
    }

    /// The first second at which a node in `state` changes its state. The leader looks every second, except that it
    /// pauses for 3 s in every 10.
    fn change_under_pausing_leader(state: Node, last_heartbeat: impl Fn(u64) -> u64) -> Option<u64> {
        let mut pauses = LeaderPauses::default();
        (110..300).filter(|now| !(1..=3).contains(&(now % 10))).find(|&now| {
            if now % 10 == 4 {
                pauses.record(Duration::from_secs(3));
            }
            let heard = Some(at(last_heartbeat(now)));
            let mut nodes = [LastHeartbeat { node: NodeId::new(1), state, at: heard, answers_raft: false }];
            pauses.discount(at(now), PATIENCE.suspect_after, &mut nodes);
            !due_transitions(at(now), at(100), PATIENCE, &nodes).is_empty()
        })
    }

    #[test]
    fn leader_that_pauses_often_still_declares_a_silent_node_dead() {
        // The silence counts from second 116, and four further pauses add 12 s to the limit of 30 s.
        assert_eq!(change_under_pausing_leader(Node::Suspect, |_| 110), Some(158));
    }

    #[test]
    fn every_pause_of_the_leader_gives_a_running_node_time_to_reconnect() {
        let reconnects_after_4_s = |now: u64| if (4..8).contains(&(now % 10)) { now - now % 10 } else { now };
        assert_eq!(change_under_pausing_leader(Node::Live, reconnects_after_4_s), None);
    }
}
