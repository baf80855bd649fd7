//! Marks nodes as suspect, then dead, when their heartbeats stop.

use common::ids::NodeId;
use common::lifecycle::NodeEvent;
use common::time::Instant;
use parking_lot::Mutex;
use proto::cluster_log::v1::{MoveNode, MoveNodes, NodeMove, command::Command as C};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::core::presence::{self, LeaderPauses, SilenceLimits};
use crate::cluster::leadership::Leadership;
use crate::cluster::{Cluster, Leader};

pub(super) async fn run(Leader { cluster, leadership }: Leader) {
    let timings = &cluster.config.timings;
    let patience = SilenceLimits { suspect_after: timings.suspect_after.get(), dead_after: timings.dead_after.get() };
    let period = timings.heartbeat_period.get().min(patience.suspect_after / 4);
    let pauses = Mutex::new(LeaderPauses::default());
    let mut looked = cluster.clock.now();
    let step = || {
        let now = cluster.clock.now();
        if now.since(looked) > patience.suspect_after / 2 {
            // This process itself was paused, and received no heartbeats meanwhile.
            pauses.lock().record(now.since(looked).saturating_sub(period));
        }
        looked = now;
        check_heartbeats(&cluster, &leadership, patience, &pauses, now)
    };
    cluster.periodic_loop("presence", period).wait_first().run(step).await;
}

/// `now` was read before any wait, so a pause of this process during the step does not count as silence.
async fn check_heartbeats(
    cluster: &Cluster,
    leadership: &Leadership,
    patience: SilenceLimits,
    pauses: &Mutex<LeaderPauses>,
    now: Instant,
) -> Result<Step, RpcError> {
    let topology = cluster.topology.view().await?;
    // Overload delays heartbeats as much as it delays Raft messages.
    let delay = cluster.group.delay_allowance();
    let patience =
        SilenceLimits { suspect_after: patience.suspect_after + delay, dead_after: patience.dead_after + delay };
    let reach = cluster.group.reach();
    let answers_raft =
        |node| node != cluster.node_id() && reach.get(&node).is_some_and(|it| it.silent_for < patience.suspect_after);
    let mut heard = leadership.nodes.presence(&topology, answers_raft);
    pauses.lock().discount(now, patience.suspect_after, &mut heard);
    let due = presence::due_transitions(now, leadership.since, patience, &heard);
    if due.is_empty() {
        return Ok(Step::Idle);
    }
    let moves = due.iter().filter_map(|(node, event)| to_wire(*node, *event)).collect();
    cluster.commit(leadership.epoch, C::MoveNodes(MoveNodes { moves })).await?;
    leadership.repairs.request_survey();
    // A node that has just become suspect may already have been silent long enough to be declared dead.
    let next = if due.iter().any(|(_, event)| *event == NodeEvent::Suspect) { Step::More } else { Step::Idle };
    for (node, event) in due {
        tracing::warn!(%node, transition = %event, "node sends no heartbeats; changed its state");
        cluster.metrics.moves.with_label_values(&[event.transition()]).inc();
    }
    Ok(next)
}

fn to_wire(node: NodeId, event: NodeEvent) -> Option<MoveNode> {
    let to = match event {
        NodeEvent::Suspect => NodeMove::Suspect,
        NodeEvent::Die => NodeMove::Die,
        NodeEvent::Clear => NodeMove::Clear,
        NodeEvent::Drain => NodeMove::Drain,
        NodeEvent::Keep => NodeMove::Keep,
        NodeEvent::Leave => NodeMove::Leave,
        NodeEvent::Empty => NodeMove::Empty,
        NodeEvent::Admit => NodeMove::Admit,
        NodeEvent::Return => return None,
    };
    Some(MoveNode { node_id: node.get(), r#move: to.into() })
}
