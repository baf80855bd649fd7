//! Raises the group's feature level once all members support a higher one, and to the floor even past silent members
//! (`docs/internals/decisions.md#feature-levels`).
//!
//! Invariant (P12): `ForceLevel` stops a member of the previous release. It is proposed only if a silent member blocks
//! `RaiseLevel`, and every member that answers knows the entry.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;

use crate::error::Error;
use crate::machine::FeatureLevel;
use crate::member::old_voters;
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Kind, RaiseLevel};
use crate::settings::Settings;
use crate::state::all_support;
use crate::status::Condition;
use crate::transport::Peers;

const PERIOD: Duration = Duration::from_secs(1);
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Another active member, as a leader below the floor sees it.
#[derive(Clone, Copy)]
struct Peer {
    node: u64,
    can_lead: bool,
    /// Whether its committed record is below the floor, which blocks `RaiseLevel`.
    blocks: bool,
    answer: Answer,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    ThisRelease,
    EarlierRelease,
    /// It has not described itself, but has not been silent for long.
    Late,
    Silent,
}

/// A step of a leader that cannot reach the floor by `RaiseLevel`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    Force,
    /// This voter's release serves at the current level.
    HandOver(u64),
    /// An operator must upgrade or stop this member.
    WaitFor(u64),
}

pub(crate) async fn run(settings: Settings, proposer: LogProposer, peers: Arc<Peers>) {
    let view = &proposer.member_view;
    let known = settings.record.level;
    // A group that needs further members lets those of the previous release join before it leaves the floor.
    let without_delay = if view.targets.allows_single_voter { known } else { view.state.floor };
    let mut members = view.state.members.subscribe();
    let mut leading = view.timekeeper.watch();
    leading.mark_changed();
    let mut last_remedy = None;
    loop {
        let is_periodic = tokio::select! {
            biased;
            Ok(()) = members.changed() => false,
            Ok(()) = leading.changed() => false,
            () = proposer.clock.tick(PERIOD) => true,
        };
        if let Some(level) = next_level(&proposer, if is_periodic { known } else { without_delay }) {
            commit(&proposer, Kind::RaiseLevel(RaiseLevel { level: level.get() })).await;
        }
        if !is_periodic || view.state.check_floor().is_ok() {
            continue;
        }
        if let Err(error) = check_voters(&settings, &proposer, &peers).await {
            return view.health.fail(error);
        }
        let remedy = choose_remedy(&survey(&proposer, &peers).await);
        match remedy {
            Some(Remedy::Force) => {
                commit(&proposer, Kind::ForceLevel(RaiseLevel { level: view.state.floor.get() })).await;
            }
            Some(Remedy::HandOver(next)) => {
                tracing::info!(next, "handing over to a voter whose release serves at the current feature level");
                // Fails only if Raft has stopped.
                let _ = proposer.raft.trigger().transfer_leader(next).await;
            }
            Some(Remedy::WaitFor(node)) if remedy != last_remedy => {
                let group = &view.identity.label;
                tracing::warn!(group, node, "the group does not serve until this member is upgraded or stopped");
            }
            Some(Remedy::WaitFor(_)) | None => {}
        }
        last_remedy = remedy;
    }
}

/// If this member leads, the highest new level up to `highest` that all members support.
fn next_level(proposer: &LogProposer, highest: FeatureLevel) -> Option<FeatureLevel> {
    proposer.member_view.timekeeper.leadership()?;
    let current = proposer.member_view.state.position.borrow().level;
    let members = proposer.member_view.state.members.borrow().clone();
    let nodes: Vec<u64> = {
        let metrics = proposer.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(node, _)| *node).collect()
    };
    (current.get() + 1..=highest.get())
        .rev()
        .map(FeatureLevel::new)
        .find(|level| all_support(*level, nodes.iter().copied(), &members))
}

async fn commit(proposer: &LogProposer, raise: Kind) {
    if let Err(error) = proposer.commit(raise).await {
        tracing::debug!(%error, "could not raise the feature level; retrying");
    }
}

/// Finds the old voters that were stopped when this member started.
async fn check_voters(settings: &Settings, proposer: &LogProposer, peers: &Peers) -> Result<(), Error> {
    let state = &proposer.member_view.state;
    let ids = proposer.member_view.voter_ids();
    let voters = Vec::from_iter(state.members.borrow().iter().filter(|row| ids.contains(&row.node)).cloned());
    let level = state.position.borrow().level;
    old_voters::check(settings, peers.seed(), level, state.floor, &voters).await
}

/// Asks the other active members for their release. Empty unless this member leads.
async fn survey(proposer: &LogProposer, peers: &Peers) -> Vec<Peer> {
    let view = &proposer.member_view;
    let floor = view.state.floor;
    let reach = view.reachability();
    let members = view.members();
    let mut asked = Vec::new();
    for member in members.iter().filter(|member| member.active && member.node_id != view.identity.node) {
        let node = member.node_id.get();
        let Some(condition) = reach.get(&member.node_id).map(|reach| reach.condition) else { continue };
        let can_lead = member.voter && condition == Condition::UpToDate;
        let blocks = member.level < floor;
        asked.push(async move {
            let answer = match proposer.clock.timeout(DESCRIBE_TIMEOUT, peers.describe(node)).await.flatten() {
                Some(reply) if reply.floor >= floor.get() => Answer::ThisRelease,
                Some(_) => Answer::EarlierRelease,
                None if condition == Condition::Silent => Answer::Silent,
                None => Answer::Late,
            };
            Peer { node, can_lead, blocks, answer }
        });
    }
    join_all(asked).await
}

/// `None` while the group may still reach the floor by `RaiseLevel`.
fn choose_remedy(peers: &[Peer]) -> Option<Remedy> {
    let earlier = || peers.iter().filter(|peer| peer.answer == Answer::EarlierRelease);
    if !peers.iter().any(|peer| peer.blocks && matches!(peer.answer, Answer::Silent | Answer::EarlierRelease)) {
        return None;
    }
    if let Some(voter) = earlier().find(|peer| peer.can_lead) {
        return Some(Remedy::HandOver(voter.node));
    }
    if let Some(member) = earlier().next() {
        return Some(Remedy::WaitFor(member.node));
    }
    peers.iter().all(|peer| peer.answer != Answer::Late).then_some(Remedy::Force)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_is_forced_only_past_a_silent_member_that_blocks_it() {
        let upgraded = Peer { node: 2, can_lead: true, blocks: false, answer: Answer::ThisRelease };
        let dead = Peer { node: 3, can_lead: false, blocks: true, answer: Answer::Silent };
        let previous = Peer { node: 4, answer: Answer::EarlierRelease, ..upgraded };
        assert_eq!(choose_remedy(&[upgraded, dead]), Some(Remedy::Force));
        assert_eq!(choose_remedy(&[Peer { blocks: true, ..upgraded }, dead]), Some(Remedy::Force));
        assert_eq!(choose_remedy(&[upgraded, dead, previous]), Some(Remedy::HandOver(4)));
        assert_eq!(choose_remedy(&[dead, Peer { can_lead: false, ..previous }]), Some(Remedy::WaitFor(4)));
        assert_eq!(choose_remedy(&[dead, Peer { answer: Answer::Late, ..previous }]), None);
        assert_eq!(choose_remedy(&[upgraded, Peer { answer: Answer::Late, ..dead }]), None);
        assert_eq!(choose_remedy(&[previous, Peer { blocks: false, ..dead }]), None);
        assert_eq!(choose_remedy(&[Peer { blocks: true, ..upgraded }]), None, "it is about to announce itself");
    }
}
