//! Disables openraft's timer on followers that hear from their leader. Also disables it on the leader, where this loop
//! triggers the heartbeats instead. The timer ticks five times per heartbeat and would account for most of an idle
//! member's work.
//!
//! The leader of an idle group sends a heartbeat every `election_min / 2`, and followers check for leader contact at
//! the same interval. If the leader goes silent, a follower therefore restarts its timer at most 1.1 * `election_min`
//! after the last message. No election can be due before that time.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use crate::membership::member_view::MemberView;
use crate::propose::log_proposer::LogProposer;
use crate::settings::Timings;

/// Switches the timer on and off as the member's state changes.
pub(crate) async fn run(proposer: LogProposer, timings: Timings) {
    let (idle_period, silence_max) = (timings.election_min / 2, timings.election_min * 3 / 5);
    let mut metrics = proposer.raft.server_metrics();
    loop {
        let state = metrics.borrow_watched().state;
        let leads = state == ServerState::Leader;
        proposer.raft.runtime_config().tick(!leads && !hears_leader(&proposer.member_view, state, silence_max));
        if leads && proposer.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let period = if leads && !proposer.member_view.is_idle() { timings.heartbeat } else { idle_period };
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return },
            () = proposer.clock.tick(period) => {}
        }
    }
}

fn hears_leader(member: &MemberView, state: ServerState, silence_max: Duration) -> bool {
    let follows = matches!(state, ServerState::Follower | ServerState::Learner);
    follows && member.timekeeper.since_leader_contact().is_some_and(|silence| silence < silence_max)
}
