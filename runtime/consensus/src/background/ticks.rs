//! Triggers the leader's heartbeats in place of openraft's timer, whose period is fixed. To save CPU time, the leader
//! of an idle group sends a heartbeat only every `election_min / 2`.
//!
//! A group is idle after 10 s without changes. The longer interval does not slow failure detection.
//!
//! Rejected alternatives: stopping heartbeats would require another failure detector. Always using long heartbeat
//! intervals would cause false elections under load.

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::propose::log_proposer::LogProposer;

pub(crate) async fn run(proposer: LogProposer, mut roles: watch::Receiver<()>) {
    proposer.raft.runtime_config().tick(false);
    let metrics = proposer.raft.server_metrics();
    let view = &proposer.member_view;
    let mut elected_at = None;
    loop {
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        let now = proposer.clock.now();
        elected_at = leads.then(|| elected_at.unwrap_or(now));
        // A leader that reaches only a minority must not keep those members from electing another one.
        let is_established = elected_at.is_some_and(|at| now.since(at) > view.quorum_timeout());
        view.liveness.set_leads_without_quorum(is_established && !view.has_quorum());
        if leads && proposer.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let period = if leads && !view.is_idle() { view.timings.heartbeat } else { view.timings.election_min / 2 };
        tokio::select! {
            changed = roles.changed() => if changed.is_err() { return },
            () = proposer.clock.tick(period) => {}
        }
    }
}
