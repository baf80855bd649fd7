//! Validates and commits an administrator's order for a member, such as to drain or retire it. This code runs on the
//! leader. `background/voters.rs` then carries out the committed order, even after a change of leader.

use std::time::Duration;

use common::ids::{Digest, NodeId};
use futures::future::BoxFuture;
use prost::bytes::Bytes;
use proto::names::v1::VotePolicy;
use tokio::sync::watch;

use crate::background::voters;
use crate::engine::{AnnounceOutcome, ApplyResult};
use crate::error::Error;
use crate::membership::order_validation::{MemberOrder, Refusal, validate};
use crate::membership::{Step, order_validation};
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Announce, Kind, Record, SetVotePolicy};
use crate::status::{Condition, GroupStatus, Member, Role};

/// How long a leader waits for another voter to take over.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which the leader asks a voter again to take over.
const HAND_OVER_ASK_AGAIN: Duration = Duration::from_millis(300);

/// Executes `order` for `node`, unless `dry_run` is set. Returns a sentence that describes the effect on votes and
/// leadership.
pub(crate) fn execute<'a>(
    proposer: &'a LogProposer,
    status: watch::Receiver<GroupStatus>,
    node: NodeId,
    order: MemberOrder,
    dry_run: bool,
) -> BoxFuture<'a, Result<String, Error>> {
    Box::pin(async move {
        proposer.leadership()?;
        let members = proposer.member_view.members();
        let name = |node: u64| {
            let member = members.iter().find(|member| member.node_id.get() == node);
            member.map_or_else(|| format!("node {node}"), |member| member.name.clone())
        };
        let refuse = |refusal: Refusal| Error::Order {
            code: refusal.code,
            reason: format!("{}: {}", name(node.get()), refusal.reason),
            hint: refusal.hint,
        };
        let Some(member) = members.iter().find(|member| member.node_id == node) else {
            let (MemberOrder::Retire { .. }, Some(policy)) = (order, order.policy()) else {
                return Err(refuse(order_validation::UNKNOWN));
            };
            // The member is already retired, or was forgotten after a long absence. Record the order anyway, because
            // the group may still have the member's keys.
            if !dry_run {
                record(proposer, node, policy).await?;
            }
            return Ok(String::new());
        };
        if let MemberOrder::Retire { revoke: true, .. } = order {
            let shares_key = |other: &&Member| {
                other.node_id != node && other.public_keys.iter().any(|key| member.public_keys.contains(key))
            };
            if members.iter().any(|other| shares_key(&other)) {
                return Err(refuse(order_validation::SHARED_KEY));
            }
        }
        if let MemberOrder::AcceptKey(key) = order {
            let condition = proposer.member_view.reachability().get(&node).map(|reach| reach.condition);
            if matches!(condition, Some(Condition::UpToDate | Condition::CatchingUp)) {
                return Err(refuse(order_validation::HAS_ITS_KEY));
            }
            if !dry_run && !member.public_keys.contains(&key) {
                accept_key(proposer, member, key).await?;
            }
            return Ok(String::new());
        }
        let view = |changed| voters::current_view(proposer, changed);
        let policy = order.policy();
        let now = view(None);
        let mut then = view(policy.map(|policy| (node.get(), policy)));
        if order == MemberOrder::Undrain {
            // The application cancels its own drain of the member together with this order.
            then.departures.leaving.remove(&node.get());
        }
        let steps = validate(&now, &then, &proposer.member_view.targets, node.get(), order).map_err(refuse)?;
        let plan: Vec<String> = steps.iter().filter_map(|step| describe(*step, name)).collect();
        let plan = plan.join(", then ");
        if dry_run {
            return Ok(plan);
        }
        match policy {
            Some(policy) if member.vote_policy != policy => record(proposer, node, policy).await?,
            Some(_) => {}
            None if steps.is_empty() => {}
            None => {
                if !hand_over(proposer, status, Some(node.get())).await {
                    return Err(refuse(order_validation::NOT_TAKEN));
                }
            }
        }
        Ok(plan)
    })
}

async fn record(proposer: &LogProposer, node: NodeId, policy: VotePolicy) -> Result<(), Error> {
    let set = SetVotePolicy { node: node.get(), policy: policy.into() };
    proposer.commit(Kind::SetVotePolicy(set)).await.map(drop)
}

/// Adds `key` to the committed keys of `member`. When the member next joins or starts, the group drops any of these
/// keys that the member does not hold.
async fn accept_key(proposer: &LogProposer, member: &Member, key: Digest) -> Result<(), Error> {
    let mut record = member.record.clone();
    record.public_keys.push(key);
    // An announcement without a sender key is trusted as coming from the leader.
    let (nonce, public_key) = (Bytes::new(), Bytes::new());
    let announce = Announce { node: member.node_id.get(), record: Some(Record::from(&record)), nonce, public_key };
    match proposer.commit(Kind::Announce(announce)).await? {
        ApplyResult::Announced(AnnounceOutcome::Recorded) => Ok(()),
        _ => Err(Error::retry("the member has just left the group")),
    }
}

fn describe(step: Step, name: impl Fn(u64) -> String) -> Option<String> {
    Some(match step {
        Step::HandOver(next) => format!("{} becomes the leader", name(next)),
        Step::Replace { old, new } => format!("{} votes in place of {}", name(new), name(old)),
        Step::Promote(new) => format!("{} gets a vote", name(new)),
        Step::PromoteTwo([first, second]) => format!("{} and {} get votes", name(first), name(second)),
        Step::Demote(old) => format!("{} loses its vote without a replacement", name(old)),
        _ => return None,
    })
}

/// Returns why the machine of `node` must stay on while `node` gives up its vote, or `None` if the machine may be
/// switched off. Only the leader knows this.
pub(crate) fn shutdown_blocker(proposer: &LogProposer, node: NodeId) -> Option<&'static str> {
    let view = voters::current_view(proposer, None);
    order_validation::shutdown_blocker(&view, &proposer.member_view.targets, node.get())
}

/// If this member is the leader, transfers leadership to the voter `to`, or by default to the best candidate. Returns
/// whether the transfer succeeded.
pub(crate) fn hand_over<'a>(
    proposer: &'a LogProposer,
    mut status: watch::Receiver<GroupStatus>,
    to: Option<u64>,
) -> BoxFuture<'a, bool> {
    Box::pin(async move {
        if proposer.member_view.epoch().is_none() {
            return false;
        }
        let clock = &proposer.clock;
        let begun = clock.now();
        // A voter whose log lacks an entry silently ignores the request, so the request is repeated.
        while clock.now().since(begun) < HAND_OVER_TIMEOUT {
            let Some(next) = to.or_else(|| voters::next_leader(proposer)) else {
                return false;
            };
            if proposer.raft.trigger().transfer_leader(next).await.is_err() {
                return false;
            }
            let handed = status.wait_for(|status| status.role != Role::Leader);
            if clock.timeout(HAND_OVER_ASK_AGAIN, handed).await.is_some() {
                return true;
            }
        }
        tracing::debug!("no other voter took over leadership before the timeout");
        false
    })
}
