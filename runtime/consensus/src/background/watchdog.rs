//! Watches this member's disk and backlog, and hands leadership over if this member is unfit to lead (P16).
//!
//! A hand-over writes nothing on this member and uses only its outgoing connections. If Raft itself waits for the
//! disk, the heartbeats stop, and the others hold an ordinary election.

use std::time::Duration;

use crate::background::voters;
use crate::liveness::delays::StallTimer;
use crate::log::LogStore;
use crate::propose::log_proposer::LogProposer;

const PERIOD: Duration = Duration::from_millis(500);
/// When a quorum returns, the probes need this long to find that its links work again.
const QUORUM_SETTLES_AFTER: Duration = Duration::from_millis(1250);

pub(crate) async fn run(proposer: LogProposer, log: LogStore) {
    let view = &proposer.member_view;
    let mut log_timer = StallTimer::default();
    let mut read_timer = StallTimer::default();
    let mut state_timer = StallTimer::default();
    let mut without_quorum_at = None;
    let mut handed_over_in = None;
    loop {
        proposer.clock.tick(PERIOD).await;
        let now = proposer.clock.now();
        let applied = view.state.position.borrow().index().get();
        let committed = log.committed().map_or(0, |id| id.index());
        view.liveness.record_own_progress(committed, applied);
        // A long batch takes seconds, but is no stall while its entries are being applied.
        let unapplied = (committed > applied).then(|| view.state.events.entries_applied.get());
        // Each sample counts as one period even if it is late, so that a paused process does not blame its disk.
        let write_wait = log_timer.sample(log.pending_transaction(), PERIOD, now);
        let log_wait = write_wait.max(read_timer.sample(log.pending_read(), PERIOD, now));
        let state_wait = state_timer.sample(unapplied, PERIOD, now);
        view.liveness.assess(&view.voter_ids(), log_wait.max(state_wait), log_timer.completed.typical_peak(now));

        if view.liveness.leads_without_quorum() {
            without_quorum_at = Some(now);
        }
        if handed_over_in != Some(log.term())
            && without_quorum_at.is_none_or(|at| now.since(at) > QUORUM_SETTLES_AFTER)
            && let Some(next) = fitter_voter(&proposer)
        {
            handed_over_in = Some(log.term());
            tracing::warn!(
                group = view.identity.label,
                next,
                ?log_wait,
                ?state_wait,
                unapplied_entries = committed.saturating_sub(applied),
                "this leader is behind, its disk is stalled, or most voters cannot connect to it; handing over"
            );
            // A stalled Raft may not take the request, and this loop must keep reporting.
            proposer.clock.timeout(PERIOD, proposer.raft.trigger().transfer_leader(next)).await;
        }
    }
}

/// If this member leads but is unfit, returns a voter that is fit.
fn fitter_voter(proposer: &LogProposer) -> Option<u64> {
    let view = &proposer.member_view;
    let us = view.identity.node.get();
    if view.leader_id() != Some(us) || !view.has_quorum() {
        return None;
    }
    let unfit = view.unfit();
    unfit.contains(&us).then(|| voters::next_leader(proposer))?.filter(|next| !unfit.contains(next))
}
