//! The sites of the members, which only the layer knows, and the wait until the log has reached a second site.

use std::sync::Arc;

use common::ids::NodeId;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use proto::names::v1::VotePolicy;

use super::Group;
use crate::error::Error;
use crate::log::LogStore;
use crate::machine::Machine;
use crate::membership::member_view::MemberView;
use crate::propose::log_proposer::LogProposer;
use crate::status::{Condition, Sites};

impl<M: Machine> Group<M> {
    /// Tells this member the sites of all members. Call it on every member, because any voter may become the leader.
    pub fn set_sites(&self, sites: Sites) {
        *self.inner.proposer.member_view.sites.lock() = Arc::new(sites);
    }

    /// The latest value of [`Group::set_sites`].
    pub fn sites(&self) -> Arc<Sites> {
        self.inner.proposer.member_view.sites()
    }

    /// Whether this member has a site, and some other member is outside it.
    pub fn spans_sites(&self) -> bool {
        !members_elsewhere(&self.inner.proposer.member_view).is_empty()
    }

    /// Whether a voter or learner outside this leader's site answers. `None` unless [`Group::spans_sites`].
    pub fn other_site_answers(&self) -> Option<bool> {
        let view = &self.inner.proposer.member_view;
        let elsewhere = members_elsewhere(view);
        (!elsewhere.is_empty()).then(|| any_answers(view, &elsewhere))
    }

    /// If [`Group::spans_sites`], waits until a voter or learner outside this leader's site has stored every committed
    /// entry. That is already so unless this site has a majority of the voters.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] if none confirms that within an election timeout, or this member does not lead.
    pub fn wait_for_other_site(&self) -> BoxFuture<'_, Result<(), Error>> {
        wait_for_other_site(&self.inner.proposer, &self.inner.log)
    }
}

fn members_elsewhere(view: &MemberView) -> Vec<u64> {
    let sites = view.sites();
    let ours = sites.of(view.identity.node);
    if ours.is_empty() {
        return Vec::new();
    }
    let rows = view.state.members.borrow();
    let staying = rows.iter().filter(|row| !matches!(row.vote_policy, VotePolicy::Retired | VotePolicy::Revoked));
    let is_elsewhere = |node: &u64| sites.of_members.get(&NodeId::new(*node)).is_some_and(|site| site != ours);
    staying.map(|row| row.node).filter(is_elsewhere).collect()
}

fn any_answers(view: &MemberView, nodes: &[u64]) -> bool {
    let reach = view.reachability();
    let mut found = nodes.iter().filter_map(|node| reach.get(&NodeId::new(*node)));
    found.any(|it| matches!(it.condition, Condition::UpToDate | Condition::CatchingUp))
}

fn wait_for_other_site<'a>(proposer: &'a LogProposer, log: &'a LogStore) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let view = &proposer.member_view;
        let elsewhere = members_elsewhere(view);
        if elsewhere.is_empty() {
            return Ok(());
        }
        let committed = log.committed().map_or(0, |id| id.index());
        let mut metrics = proposer.raft.metrics();
        let waiting = async {
            loop {
                let progress = metrics.borrow_watched().replication.clone().unwrap_or_default();
                let stored_by = |node: &u64| progress.get(node).copied().flatten().map(|id| id.index());
                if elsewhere.iter().any(|node| stored_by(node) >= Some(committed)) {
                    return Ok(());
                }
                if !any_answers(view, &elsewhere) || metrics.changed().await.is_err() {
                    return Err(Error::OutcomeUnknown);
                }
            }
        };
        let limit = view.timings.election_min + view.liveness.allowance();
        proposer.clock.timeout(limit, waiting).await.unwrap_or(Err(Error::OutcomeUnknown))
    })
}
