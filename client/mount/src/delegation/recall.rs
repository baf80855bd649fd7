//! Renews the delegations, and gives up those that are recalled, expired or idle.
//!
//! Polling, draining, reporting and returning are separate loops, so that a long drain delays neither a renewal nor the
//! return of another delegation. None of them waits for a program's call, which may itself be waiting for another
//! mount.

use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use proto::mounts::v1 as wire;

use super::Delegator;
use crate::context::changes::ChangeInFlight;
use crate::error::Result;
use crate::report::Statistics;
use crate::state::State;
use crate::state::delegations::Recalls;
use crate::state::node::{Link, NodeId};
use crate::state::tree::Tree;
use crate::state::unsent::UnsentChanges;

/// The pause after a poll that has failed.
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// A drain that ends within this time is not worth the commit of a report.
const REPORT_DELAY: Duration = Duration::from_millis(50);
const READERS_IN_FLIGHT_MAX: usize = 64;

impl Delegator {
    pub(crate) async fn run(&self) {
        tokio::try_join!(self.poll(), self.drain_recalled(), self.report_unsent(), self.return_lowered()).ok();
    }

    async fn poll(&self) -> Result<()> {
        loop {
            self.context.wait_for_state(|state| state.tree.delegations.needs_poll()).await?;
            let known = self.context.state().tree.delegations.begin_poll();
            let trust = self.context.state().tree.delegations.trust;
            let request = wire::PollDelegationsRequest { mount_id: self.servers.id, known: known.clone() };
            let sent = self.context.moment();
            match self.servers.client.mounts().poll_delegations(request, trust).await {
                Ok(reply) => {
                    let _requesting = self.requesting.lock().await;
                    let state = &mut *self.context.state();
                    let recalls = state.tree.delegations.finish_poll(&known, &reply, sent);
                    count_recalls(&mut state.tree, &mut self.context.counts.lock(), recalls);
                    state.tree.record_stalled_use(self.context.now());
                    state.tree.delegations.give_up_unused(self.context.now());
                    self.context.notify_change();
                }
                Err(error) => {
                    tracing::debug!(error = common::error::chain(&error), "cannot renew the delegations");
                    self.context.lose_delegations(&mut self.context.state());
                    self.context.clock.sleep(POLL_PAUSE).await;
                }
            }
        }
    }

    async fn drain_recalled(&self) -> Result<()> {
        let needs_drain = |state: &mut State| {
            let stalled = state.tree.delegations_with_stalled_edits();
            state.tree.delegations.needs_drain(&stalled)
        };
        let finish_drain = |state: &mut State| {
            let stalled = state.tree.delegations_with_stalled_edits();
            state.tree.delegations.finish_drain(&stalled);
        };
        loop {
            self.context.wait_for_state(needs_drain).await?;
            self.publisher.with_all_sent(finish_drain).await?;
        }
    }

    /// Lets other clients read the paths that a drain does not touch.
    async fn report_unsent(&self) -> Result<()> {
        loop {
            self.context.wait_for_state(|state| state.tree.delegations.needs_report()).await?;
            self.context.clock.sleep(REPORT_DELAY).await;
            while self.context.state().tree.delegations.needs_report() {
                let Some(report) = self.publisher.list_unreported().and_then(UnsentChanges::into_report) else {
                    continue;
                };
                let request = wire::ReturnDelegationsRequest {
                    mount_id: self.servers.id,
                    delegations: Vec::new(),
                    unsent: Some(report),
                };
                // After a refusal, the readers wait for the drain.
                self.servers.call(|| self.servers.client.mounts().return_delegations(request.clone())).await.ok();
            }
        }
    }

    async fn return_lowered(&self) -> Result<()> {
        loop {
            self.context.wait_for_state(|state| !state.tree.delegations.to_return().is_empty()).await?;
            let delegations = self.context.state().tree.delegations.to_return();
            let patience = self.context.state().tree.delegations.trust / 2;
            self.context
                .clock
                .timeout(patience, async { tokio::join!(self.locks.release_kept(), self.open_readers()) })
                .await;
            let request = wire::ReturnDelegationsRequest { mount_id: self.servers.id, delegations, unsent: None };
            // After a refusal, the supernodes end the delegations by themselves.
            self.servers.call(|| self.servers.client.mounts().return_delegations(request.clone())).await.ok();
            self.context.state().tree.delegations.record_return(&request.delegations);
        }
    }

    /// Fetches what `open` would have fetched without a delegation, before another client can delete it.
    async fn open_readers(&self) {
        let mut open = self.context.state().handles.open_nodes();
        open.retain(|id| !self.context.policy(*id).trusts_cache());
        let open_reader = |id| self.servers.open_reader(id).map(drop);
        FutureExt::boxed(stream::iter(open).for_each_concurrent(READERS_IN_FLIGHT_MAX, open_reader)).await;
    }

    /// Prepares a move or a link of the node between `directories`. If one of them is outside the node's delegation,
    /// `reduce` lowers the node's coverage. No reply raises it again until the result is dropped.
    pub(crate) async fn leave_delegation(
        &self,
        id: NodeId,
        directories: &[NodeId],
        reduce: fn(&mut Tree, NodeId),
    ) -> Result<ChangeInFlight> {
        let change = self.context.begin_change(&mut self.context.state(), id);
        let has_delegations = self.context.state().tree.delegations.in_use().next().is_some();
        if has_delegations && !self.context.common_policy(id, directories.iter().copied()).trusts_cache() {
            self.publisher.with_all_sent(|state| reduce(&mut state.tree, id)).await?;
            self.locks.release_kept().await;
        }
        Ok(change)
    }
}

fn count_recalls(tree: &mut Tree, counts: &mut Statistics, recalls: Recalls) {
    counts.recalls += recalls.count;
    // The mount's own removal of a directory ends its delegation too.
    for root in recalls.lost {
        let is_lost = tree.node(root).is_ok_and(|it| it.link != Link::Removed && it.changes_in_flight == 0);
        counts.lost_delegations += u64::from(is_lost);
    }
}
