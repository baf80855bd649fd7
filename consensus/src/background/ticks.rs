//! Stops the timer of the Raft library in a member that hears its leader, and in the leader, whose heartbeats this loop triggers. The
//! timer ticks five times per heartbeat, and is most of what an idle member does.
//!
//! The leader of an idle group sends its heartbeats at half of `election_min`, and followers look as often whether they hear it. So
//! their timer runs 1.1 times `election_min` after the last message at the latest, when an election is due at the earliest.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use crate::membership::member_view::MemberView;
use crate::propose::log_proposer::LogProposer;
use crate::settings::Timings;

/// Follows the state of the member.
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
