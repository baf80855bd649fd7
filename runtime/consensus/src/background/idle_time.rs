//! Advances [cluster time](crate::cluster_time) while the leader has no commands to commit.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use crate::propose::log_proposer::LogProposer;
use crate::schema::{Kind, Tick};

/// How long a member that shuts down waits for the entry that settles the time.
const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Commits a `Tick` entry if nothing was committed during the last `tick` interval. If the group has committed only
/// ticks for `idle_after`, the leader waits 1.5 intervals instead. Cluster time does not stall meanwhile, because the
/// leader may advance it up to 2 intervals beyond the last applied entry.
pub(crate) async fn run(proposer: LogProposer) {
    let view = &proposer.member_view;
    let tick = view.timings.tick;
    loop {
        proposer.clock.tick(tick / 4).await;
        let due_after = if view.is_idle() { tick * 3 / 2 } else { tick };
        if view.timekeeper.leadership().is_none() || view.timekeeper.idle_time() < due_after {
            continue;
        }
        if is_quiet(&proposer) {
            view.timekeeper.skip_tick();
        } else {
            // The commit fails without a quorum, and cluster time then stands still.
            let _ = proposer.commit(Kind::Tick(Tick {})).await;
        }
    }
}

/// Whether this leader may leave a tick out of the log. Ticks resume on any sign of trouble, because members take
/// advancing time as proof that the leader can commit.
fn is_quiet(proposer: &LogProposer) -> bool {
    let view = &proposer.member_view;
    let position = view.state.position.borrow().clone();
    let last_index = proposer.raft.metrics().borrow_watched().last_log_index;
    let reports = view.liveness.reports();
    let is_well = |node| reports.get(node).is_some_and(|report| report.unreachable.is_empty());
    position.time.since(position.changed.1) >= view.timings.quiet_after
        && view.timekeeper.idle_time() < view.timings.quiet_tick
        && last_index == Some(position.index().get())
        && view.epoch().is_some()
        && position.membership.nodes().all(|(node, _)| is_well(node))
}

/// Keeps the time of a quiet group across a shutdown of all its members. The leader commits a tick, and the others stay
/// for it.
pub(crate) async fn settle(proposer: &LogProposer) {
    let view = &proposer.member_view;
    let estimate = view.timekeeper.estimate();
    if estimate.unsettled.is_zero() {
        return;
    }
    let settled = async {
        if view.timekeeper.leadership().is_some() {
            let _ = proposer.commit(Kind::Tick(Tick {})).await;
        } else {
            let _ = view.state.position.subscribe().wait_for(|position| position.time >= estimate.now()).await;
        }
    };
    proposer.clock.timeout(SETTLE_TIMEOUT, Box::pin(settled)).await;
}
