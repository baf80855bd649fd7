//! Executes the membership changes that [`crate::membership`] decides, one step at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::ids::NodeId;
use common::time::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EmptyNode, EntryPayload, Instant as _};
use proto::names::v1::VotePolicy;

use crate::engine::{Membership, RaftError, WriteError};
use crate::error::Error;
use crate::membership::planner::next_step;
use crate::membership::steadiness::Steadiness;
use crate::membership::voter_choice::VoterChoice;
use crate::membership::{self, FailureDomains, LAG_ENTRIES_MAX, Step, View};
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Deactivate, Forget, Kind};
use crate::space::MemberSpace;
use crate::state::MemberRow;

const PERIOD: Duration = Duration::from_millis(500);
/// The pause after a successful step. It is short because the next step is often due already.
const PAUSE: Duration = Duration::from_millis(50);

pub(crate) async fn run(proposer: LogProposer, space: Arc<MemberSpace>) {
    let wanted = proposer.member_view.targets;
    let mut leading_since = None;
    let mut steadiness = Steadiness::default();
    let mut pause = PERIOD;
    loop {
        proposer.clock.tick(std::mem::replace(&mut pause, PERIOD)).await;
        let Some(leading) = proposer.member_view.timekeeper.leadership() else {
            leading_since = None;
            continue;
        };
        let now = proposer.clock.now();
        let since = match leading_since {
            Some((term, since)) if term == leading.term => since,
            _ => {
                steadiness = Steadiness::default();
                now
            }
        };
        leading_since = Some((leading.term, since));
        let mut view = collect_view(&proposer, now.since(since), None);
        view.unsteady = steadiness.observe(&view, &wanted, now.since(since));
        // A member with a full disk is about to fail, so it gets no vote.
        view.unsteady.extend(view.learners.iter().filter(|node| space.is_short(**node, now)));
        // A leader that was chosen by a transfer stays, because an administrator or a fault has asked for that.
        let was_elected = proposer.member_view.candidate_term.load(Ordering::Relaxed) == leading.term;
        let move_nearer = || membership::nearer_leader(&view, &wanted).filter(|_| was_elected).map(Step::HandOver);
        let step = next_step(&view, &wanted).or_else(|| leave_full_disk(&view, &space, now)).or_else(move_nearer);
        let Some(step) = step else {
            continue;
        };
        match execute(&proposer, step).await {
            Ok(()) => {
                tracing::info!(?step, "changed the group's members");
                pause = PAUSE;
            }
            Err(error) => tracing::debug!(?step, %error, "could not change the group's members; retrying"),
        }
    }
}

/// Hands the leadership to a voter with room before this member's disk is completely full.
fn leave_full_disk(view: &View, space: &MemberSpace, now: Instant) -> Option<Step> {
    if !space.is_short(view.us, now) {
        return None;
    }
    let has_room = |node: &u64| view.silent.get(node).is_some_and(|it| *it < PERIOD) && !space.is_short(*node, now);
    let view = View { caught_up: view.caught_up.iter().copied().filter(has_room).collect(), ..view.clone() };
    let is_fit = |node: &u64| !view.unfit.contains(node) && !view.departures.leaving.contains(node);
    membership::next_leader(&view).filter(is_fit).map(Step::HandOver)
}

/// Collects the inputs for a membership decision. If set, `changed` overrides the recorded vote policy of one member. A
/// member that has not responded to this leader counts as silent since the leadership began.
fn collect_view(proposer: &LogProposer, leading_for: Duration, changed: Option<(u64, VotePolicy)>) -> View {
    let unfit = proposer.member_view.unfit();
    let reports = proposer.member_view.liveness.reports();
    let metrics = proposer.raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let heartbeats = metrics.heartbeat.clone().unwrap_or_default();
    let replication = metrics.replication.clone().unwrap_or_default();
    let last = metrics.last_log_index.unwrap_or(0);
    let nodes: BTreeSet<u64> = membership.nodes().map(|(node, _)| *node).collect();
    let silent: BTreeMap<u64, Duration> = nodes
        .iter()
        .map(|node| {
            let answered = heartbeats.get(node).copied().flatten();
            // A voter with a hung disk still answers heartbeats, but must be replaced like a silent one.
            let report = reports.get(node).filter(|_| membership.voter_ids().any(|voter| voter == *node));
            let stalled_for = report.map_or(Duration::ZERO, |report| report.write_wait);
            (*node, answered.map_or(leading_for, |at| at.elapsed()).max(stalled_for))
        })
        .collect();
    let liveness = &proposer.member_view.liveness;
    let has_applied = |node: u64| match membership.voter_ids().any(|voter| voter == node) {
        true => liveness.backlog(node).is_none(),
        false => liveness.has_caught_up(node),
    };
    let caught_up = replication
        .iter()
        .filter(|(_, matching)| matching.is_some_and(|id| id.index() + LAG_ENTRIES_MAX >= last))
        .map(|(node, _)| *node)
        .filter(|node| has_applied(*node));
    let now = proposer.member_view.timekeeper.now();
    let rows = proposer.member_view.state.members.borrow().clone();
    let aside = rows.iter().filter(|row| !row.active);
    let aside = aside.map(|row| (row.node, now.since(row.aside_since)));
    let sites = proposer.member_view.sites();
    let domains = |row: &MemberRow| FailureDomains {
        host: row.record.host.clone(),
        zone: row.record.zone.clone(),
        site: sites.of(NodeId::new(row.node)).to_owned(),
    };
    let mut view = View {
        us: metrics.id,
        configs: membership.get_joint_config().clone(),
        learners: membership.non_write_voter_ids().collect(),
        active: rows.iter().map(|row| (row.node, row.active)).collect(),
        domains: rows.iter().map(|row| (row.node, domains(row))).collect(),
        site_rank: sites.rank,
        remote: sites.remote.iter().map(|node| node.get()).collect(),
        unsteady: BTreeSet::new(),
        promises_two_failures: proposer.member_view.promises_two_failures.load(Ordering::Relaxed),
        aside: aside.collect(),
        silent,
        caught_up: caught_up.collect(),
        unfit,
        departures: proposer.member_view.departures.lock().clone(),
        preferred: BTreeSet::new(),
    };
    let recorded = rows.iter().map(|row| (row.node, row.vote_policy));
    view.apply_policies(recorded.filter(|(node, _)| changed.is_none_or(|(one, _)| one != *node)).chain(changed));
    view
}

/// [`collect_view`] for the current leadership.
pub(crate) fn current_view(proposer: &LogProposer, changed: Option<(u64, VotePolicy)>) -> View {
    collect_view(proposer, proposer.member_view.timekeeper.leading_for().unwrap_or_default(), changed)
}

/// The number of voters that this leader works towards.
pub(crate) fn count_wanted(proposer: &LogProposer) -> usize {
    VoterChoice::new(&current_view(proposer, None), &proposer.member_view.targets).count()
}

async fn execute(proposer: &LogProposer, step: Step) -> Result<(), String> {
    let raft = &proposer.raft;
    let change = |promote, demote| change_voters(proposer, VoterChange { promote, demote, remove: None });
    let changed = match step {
        Step::Settle => return change(Vec::new(), None).await,
        Step::AddLearner(node) => raft.add_learner(node, EmptyNode {}, false).await,
        Step::Promote(node) => return change(vec![node], None).await,
        Step::PromoteTwo(pair) => return change(pair.into(), None).await,
        Step::Replace { old, new } => return change(vec![new], Some(old)).await,
        Step::Demote(node) => return change(Vec::new(), Some(node)).await,
        Step::RemoveLearner(node) => raft.change_membership(ChangeMembers::RemoveNodes([node].into()), true).await,
        Step::Deactivate(node) => return commit(proposer, Kind::Deactivate(Deactivate { node })).await,
        Step::Forget(node) => return commit(proposer, Kind::Forget(Forget { node, retired: false })).await,
        Step::Retire(node) => return commit(proposer, Kind::Forget(Forget { node, retired: true })).await,
        Step::HandOver(next) => return raft.trigger().transfer_leader(next).await.map_err(|error| error.to_string()),
    };
    changed.map(drop).map_err(|error: RaftError<WriteError>| error.to_string())
}

#[derive(Default)]
struct VoterChange {
    promote: Vec<u64>,
    demote: Option<u64>,
    /// Like `demote`, but the member does not remain a learner.
    remove: Option<u64>,
}

/// Applies `change`, and completes any interrupted change. The voters always change through a joint configuration.
/// openraft's `change_membership` may skip the joint configuration, but members would reject the resulting entry
/// (`transport/entry_check.rs`).
async fn change_voters(proposer: &LogProposer, change: VoterChange) -> Result<(), String> {
    let observed = proposer.raft.server_metrics().borrow_watched().membership_config.clone();
    let (current, mut last_membership_log_id) = (observed.membership(), *observed.log_id());
    if change.remove.is_some_and(|node| current.get_node(&node).is_none()) {
        return Ok(());
    }
    if !proposer.member_view.has_quorum() {
        return Err("no quorum responded".to_owned());
    }
    let before = current.get_joint_config().last().cloned().unwrap_or_default();
    let staying = before.iter().copied().filter(|node| ![change.demote, change.remove].contains(&Some(*node)));
    let after: BTreeSet<u64> = staying.chain(change.promote).collect();
    let joint = (before != after).then(|| (vec![before, after.clone()], None));
    for (configs, removed) in joint.into_iter().chain([(vec![after], change.remove)]) {
        let nodes = current.nodes().filter(|(node, _)| Some(**node) != removed);
        let nodes: BTreeMap<u64, EmptyNode> = nodes.map(|(node, _)| (*node, EmptyNode {})).collect();
        let next = Membership::new(configs, nodes).map_err(|error| error.to_string())?;
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
        let appended = proposer.raft.append_membership(next, EntryPayload::Blank, unchanged).await;
        last_membership_log_id = Some(appended.map_err(|error| error.to_string())?.log_id);
    }
    Ok(())
}

/// Removes a member that has lost its log from the Raft configuration, as voter and as learner. Returns once the
/// removal is committed. From then on, the group does not rely on the removed member's earlier acknowledgements or
/// votes (`docs/internals/decisions.md#rejoining-after-damage`). [`run`] adds the member again as a learner.
pub(crate) async fn remove(proposer: &LogProposer, node: u64) -> Result<(), Error> {
    let changed = change_voters(proposer, VoterChange { remove: Some(node), ..VoterChange::default() }).await;
    changed.map_err(|error| Error::retry(format!("node {node} cannot be removed yet: {error}")))
}

async fn commit(proposer: &LogProposer, kind: Kind) -> Result<(), String> {
    proposer.commit(kind).await.map(drop).map_err(|error| error.to_string())
}

/// Chooses the next leader before this one shuts down.
pub(crate) fn next_leader(proposer: &LogProposer) -> Option<u64> {
    membership::next_leader(&collect_view(proposer, Duration::MAX, None))
}
