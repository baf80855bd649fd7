//! Raises the group's feature level once all members support a higher one.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use crate::machine::FeatureLevel;
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Kind, RaiseLevel};
use crate::state::all_support;

const PERIOD: Duration = Duration::from_secs(1);

/// Runs the loop. `known` is the highest feature level that this build supports.
pub(crate) async fn run(proposer: LogProposer, known: FeatureLevel) {
    let mut members = proposer.member_view.state.members.subscribe();
    // A group that serves with its first member needs its features as soon as that member is recorded.
    let is_urgent = proposer.member_view.targets.allows_single_voter;
    loop {
        tokio::select! {
            biased;
            Ok(()) = members.changed(), if is_urgent => {}
            () = proposer.clock.tick(PERIOD) => {}
        }
        let level = proposer.member_view.state.position.borrow().level;
        if proposer.member_view.timekeeper.leadership().is_none() || level >= known {
            continue;
        }
        let Some(level) = next_level(&proposer, level, known) else {
            continue;
        };
        let raise = Kind::RaiseLevel(RaiseLevel { level: level.get() });
        if let Err(error) = proposer.commit(raise).await {
            tracing::debug!(%level, %error, "could not raise the feature level; retrying");
        }
    }
}

/// The highest level above `current` that all members support.
fn next_level(proposer: &LogProposer, current: FeatureLevel, known: FeatureLevel) -> Option<FeatureLevel> {
    let members = proposer.member_view.state.members.borrow().clone();
    let nodes: Vec<u64> = {
        let metrics = proposer.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(node, _)| *node).collect()
    };
    (current.get() + 1..=known.get())
        .rev()
        .map(FeatureLevel::new)
        .find(|level| all_support(*level, nodes.iter().copied(), &members))
}
