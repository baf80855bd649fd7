//! The periodic work of a running replica. Every replica updates its report. The shard's leader also removes expired
//! keys and applies the placement, which assigns replicas to nodes. To apply it, the leader retires the Raft members of
//! replaced replicas, and transfers leadership to `preferred_leader`.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::{LogIndex, NodeId};
use consensus::{Condition, Error, GroupStatus, Member, MemberOrder};
use proto::kv_log::v1::ShardPlacement;
use proto::nodes::v1::{KvMember, KvReplicaReport};

use crate::node::Node;
use crate::replica::{Replica, replica_of};
use crate::shard::requests::{self, Shard};
use crate::shard::tables::{self, Totals};

const PERIOD: Duration = Duration::from_millis(500);
/// After an election or a handover, the next handover waits at least this long.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(5);
/// The wait before a failed change of the member's TLS key is tried again.
const ADOPT_AGAIN: Duration = Duration::from_secs(1);

/// The state of the tables at one revision.
#[derive(Clone, Copy, Default)]
struct Summary {
    revision: Option<LogIndex>,
    totals: Totals,
    next_expiry: Option<u64>,
}

/// Runs until the member fails, and returns the failure.
pub(crate) async fn run(node: &Node, replica: &Replica, shard: &Shard) -> Error {
    let adopting = async {
        adopt_node_key(node, shard).await;
        std::future::pending().await
    };
    tokio::select! {
        failure = maintain(node, replica, shard) => failure,
        failure = adopting => failure,
    }
}

/// If the node's TLS key has changed while the replica was stopped, the other replicas must learn the new key.
async fn adopt_node_key(node: &Node, shard: &Shard) {
    while shard.identity().public_key() != node.cluster.identity().public_key() {
        if shard.adopt_key(&node.cluster.identity()).await.is_ok() {
            return;
        }
        node.seams.clock.sleep(ADOPT_AGAIN).await;
    }
}

async fn maintain(node: &Node, replica: &Replica, shard: &Shard) -> Error {
    let clock = &node.seams.clock;
    let (mut summary, mut last_handover) = (Summary::default(), clock.now());
    loop {
        summary = summarize(shard, summary).await.unwrap_or(summary);
        let status = shard.status();
        if let Some(reason) = status.fatal {
            return Error::Fatal { reason };
        }
        let members = if status.epoch.is_some() { members(shard, &status) } else { Vec::new() };
        let placement = replica.placement.lock().clone();
        let preferred = members.iter().find(|(_, member)| member.replica_id == placement.preferred_leader);
        let successor = preferred.filter(|(id, it)| *id != status.node_id && it.voter && it.up_to_date).map(|it| it.0);
        let last_entry = shard.last_entry().unwrap_or_default();
        let unreachable = shard.member_faults(status.node_id).unreachable;
        *replica.report.lock() = KvReplicaReport {
            replica_id: replica.assignment.id,
            running: true,
            keys: summary.totals.keys,
            bytes: summary.totals.bytes,
            epoch: status.epoch.map_or(0, |epoch| epoch.get()),
            voters: status.members.iter().filter(|member| member.voter).count() as u32,
            members: members.into_iter().map(|(_, member)| member).collect(),
            unreachable_replicas: unreachable.iter().filter_map(|id| replica_of(status.member(*id)?)).collect(),
            divergences: shard.divergences(),
            timeline: shard.timeline().get(),
            last_term: last_entry.term,
            last_index: last_entry.index.get(),
            ..KvReplicaReport::default()
        };
        confirm_divergences(node, shard).await;
        let (leaving, retired) = members_to_retire(&status.members, &placement);
        shard.set_departures(&leaving, &retired);
        match successor {
            Some(successor) if clock.now().since(last_handover) >= HANDOVER_INTERVAL => {
                last_handover = clock.now();
                if let Err(error) = shard.order_member(successor, MemberOrder::Lead, false).await {
                    tracing::debug!(%error, "could not hand a shard to its preferred leader; retrying");
                }
            }
            Some(_) => {}
            None => last_handover = clock.now(),
        }
        let time = summary.totals.time(status.now.as_millis(), clock.wall().as_millis());
        // The first removal also ties the shard's time to the wall clock.
        let lacks_clock = summary.totals.offset.is_none();
        let has_expired =
            status.epoch.is_some() && (lacks_clock || summary.next_expiry.is_some_and(|at| time.has_reached(at)));
        // If a removal deleted many keys, more may have expired, so the next removal follows without a pause.
        let is_full_removal = has_expired && requests::remove_expired(shard, clock).await.is_ok() && {
            let before = summary.totals.keys;
            summary = summarize(shard, summary).await.unwrap_or(summary);
            before.saturating_sub(summary.totals.keys) >= tables::EXPIRED_PER_COMMAND_MAX / 2
        };
        if !is_full_removal {
            clock.tick(PERIOD).await;
        }
    }
}

/// If the replica leads, commits the confirmations that the cluster's leader has passed on.
async fn confirm_divergences(node: &Node, shard: &Shard) {
    let confirmed = node.directory.read().confirmed_divergences.clone();
    if shard.epoch().is_some()
        && let Err(error) = shard.confirm_divergences(|record| confirmed.contains(&record.id)).await
    {
        tracing::debug!(%error, "could not confirm a divergence of a shard; retrying");
    }
}

/// If the replica leads, passes the leadership to a voter that is up to date. The replica keeps running.
pub(crate) async fn hand_over(replica: &Replica) {
    let Some(shard) = replica.shard() else { return };
    let status = shard.status();
    let successor =
        members(&shard, &status).into_iter().find(|(id, it)| *id != status.node_id && it.voter && it.up_to_date);
    if let Some((successor, _)) = successor
        && let Err(error) = shard.order_member(successor, MemberOrder::Lead, false).await
    {
        tracing::debug!(%error, "could not hand a shard over before the shutdown");
    }
}

/// Reads the tables only if they have changed since `known`.
async fn summarize(shard: &Shard, known: Summary) -> Result<Summary, Error> {
    let revision = Some(shard.revision());
    if revision == known.revision {
        return Ok(known);
    }
    let read = move |it: &_| Ok(Summary { revision, totals: Totals::read(it)?, next_expiry: tables::next_expiry(it)? });
    shard.read_local(read).await
}

/// The shard's Raft members, as the leader sees them. If a replica has rejoined, only its newest member id is listed.
fn members(shard: &Shard, status: &GroupStatus) -> Vec<(NodeId, KvMember)> {
    let reach = shard.reach();
    let describe = |member: &Member| {
        let up_to_date = reach.get(&member.node_id).is_some_and(|reach| reach.condition == Condition::UpToDate);
        Some((member.node_id, KvMember { replica_id: replica_of(member)?, voter: member.voter, up_to_date }))
    };
    status.members.iter().filter(|member| !is_superseded(member, &status.members)).filter_map(describe).collect()
}

/// A replica that has lost its directory joins again as a new member, which has a higher id.
fn is_superseded(member: &Member, members: &[Member]) -> bool {
    members.iter().any(|other| other.node_id > member.node_id && replica_of(other) == replica_of(member))
}

/// Returns the members that should give up their vote, and those that should be removed.
///
/// A voter whose node is lost is removed at once. Any other voter is removed only after another voter has replaced it.
/// A member that is missing from the placement gives up its vote but is not removed, because this node's placement may
/// be outdated.
fn members_to_retire(members: &[Member], placement: &ShardPlacement) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let (mut leaving, mut retired) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        let placed = placement.replicas.iter().find(|replica| Some(replica.id) == replica_of(member));
        let is_replaced = placed.is_some_and(|replica| replica.leaving) || is_superseded(member, members);
        if is_replaced || placed.is_none() {
            leaving.insert(member.node_id);
        }
        if (is_replaced && !member.voter) || placed.is_some_and(|replica| replica.lost) {
            retired.insert(member.node_id);
        }
    }
    (leaving, retired)
}
