//! Renews the delegations, and gives up those that are recalled, expired or idle.
//!
//! Polling, draining and returning are separate loops, so that a long drain delays neither a renewal nor the return of
//! another delegation. None of them waits for a program's call, which may itself be waiting for another mount.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use proto::mounts::v1 as wire;

use crate::error::Result;
use crate::filesystem::{ChangeInFlight, Filesystem};
use crate::state::State;
use crate::state::delegations::{Moment, Recalls};
use crate::state::node::{Link, NodeId};
use crate::state::policy::Policy;

/// The pause after a poll that has failed.
const POLL_PAUSE: Duration = Duration::from_millis(500);
const READERS_IN_FLIGHT_MAX: usize = 64;

impl Filesystem {
    pub(crate) async fn keep_delegations(&self) {
        tokio::try_join!(self.poll(), self.drain_recalled(), self.return_lowered(), self.store_late_creations()).ok();
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment { monotonic: self.now(), wall: self.clock.wall() }
    }

    /// The node's policy, once the mount may rely on it. A call must begin with this before it answers from the cache.
    pub(crate) async fn confirm_policy(&self, id: NodeId) -> Result<Policy> {
        self.wait_for_state(|state| self.is_policy_confirmed(state, id)).await?;
        Ok(self.policy(id))
    }

    /// Like [`Filesystem::confirm_policy`], but returns false instead of waiting.
    pub(crate) fn is_policy_confirmed(&self, state: &mut State, id: NodeId) -> bool {
        let Some(delegation) = state.tree.delegation_of(id) else { return true };
        self.check_expiry(state);
        state.tree.delegations.record_use(delegation, self.now());
        !state.tree.delegations.is_recalled(delegation)
    }

    pub(super) fn check_expiry(&self, state: &mut State) {
        if state.tree.delegations.has_expired(self.moment()) {
            self.lose_delegations(state);
        }
    }

    fn lose_delegations(&self, state: &mut State) {
        state.counts.lost_delegations += state.tree.delegations.count_kept();
        self.give_up_delegations(state);
    }

    /// Call this when the cache may differ from the supernodes.
    pub(crate) fn give_up_delegations(&self, state: &mut State) {
        state.tree.delegations.give_up_all();
        self.delegations_changed.notify_waiters();
    }

    /// Makes the reads after a lazy unmount ask the supernodes.
    pub(crate) fn forget_delegations(&self) {
        self.state.lock().tree.delegations = Default::default();
        self.delegations_changed.notify_waiters();
    }

    /// Waits for a `condition` whose changes notify `delegations_changed`.
    pub(crate) async fn wait_for_state(&self, condition: impl Fn(&mut State) -> bool) -> Result<()> {
        loop {
            let changed = self.delegations_changed.notified();
            if condition(&mut *self.working_state()?) {
                return Ok(());
            }
            changed.await;
        }
    }

    async fn poll(&self) -> Result<()> {
        loop {
            self.wait_for_state(|state| state.tree.delegations.needs_poll()).await?;
            let known = self.state.lock().tree.delegations.begin_poll();
            let trust = self.state.lock().tree.delegations.trust;
            let request = wire::PollDelegationsRequest { mount_id: self.id, known: known.clone() };
            let sent = self.moment();
            match self.client.mounts().poll_delegations(request, trust).await {
                Ok(reply) => {
                    let _requesting = self.requesting.lock().await;
                    let state = &mut *self.state.lock();
                    let recalls = state.tree.delegations.finish_poll(&known, &reply, sent);
                    count_recalls(state, recalls);
                    state.tree.delegations.give_up_unused(self.now());
                    self.delegations_changed.notify_waiters();
                }
                Err(error) => {
                    tracing::debug!(error = common::error::chain(&error), "cannot renew the delegations");
                    self.lose_delegations(&mut self.state.lock());
                    self.clock.sleep(POLL_PAUSE).await;
                }
            }
        }
    }

    async fn drain_recalled(&self) -> Result<()> {
        loop {
            self.wait_for_state(|state| state.tree.delegations.needs_drain()).await?;
            self.with_all_sent(|state| state.tree.delegations.finish_drain()).await?;
        }
    }

    async fn return_lowered(&self) -> Result<()> {
        loop {
            self.wait_for_state(|state| !state.tree.delegations.to_return().is_empty()).await?;
            let delegations = self.state.lock().tree.delegations.to_return();
            let patience = self.state.lock().tree.delegations.trust / 2;
            self.clock.timeout(patience, async { tokio::join!(self.release_kept_locks(), self.open_readers()) }).await;
            let request = wire::ReturnDelegationsRequest { mount_id: self.id, delegations };
            // After a refusal, the supernodes end the delegations by themselves.
            self.call(|| self.client.mounts().return_delegations(request.clone())).await.ok();
            self.state.lock().tree.delegations.record_return(&request.delegations);
        }
    }

    /// Fetches what `open` would have fetched without a delegation, before another client can delete it.
    async fn open_readers(&self) {
        let mut open: BTreeSet<NodeId> = self.state.lock().handles.files.values().map(|open| open.id).collect();
        open.retain(|id| !self.policy(*id).trusts_cache());
        let open_reader = |id| self.open_reader(id).map(drop);
        FutureExt::boxed(stream::iter(open).for_each_concurrent(READERS_IN_FLIGHT_MAX, open_reader)).await;
    }

    /// Resolves the stored content of the file. An inline file then stays readable, whatever becomes of its version.
    pub(crate) async fn open_reader(&self, id: NodeId) -> Result<()> {
        let (base, location) = {
            let tree = &mut self.working_state()?.tree;
            let content = tree.file(id)?.content();
            if content.base.is_fetched() || !content.uses_base() {
                return Ok(());
            }
            (Arc::clone(&content.base), tree.location(id)?)
        };
        self.open_base(&base, &location).await.map(drop)
    }

    /// Prepares a move or a link of the node between `directories`, which may take it out of its delegation. No reply
    /// covers the node again until the result is dropped.
    pub(crate) async fn leave_delegation(&self, id: NodeId, directories: &[NodeId]) -> Result<ChangeInFlight> {
        let change = self.begin_change(&mut self.state.lock(), id);
        let has_delegations = self.state.lock().tree.delegations.in_use().next().is_some();
        if has_delegations && !self.common_policy(id, directories.iter().copied()).trusts_cache() {
            self.with_all_sent(|state| state.tree.uncover(id)).await?;
            self.release_kept_locks().await;
        }
        Ok(change)
    }

    /// Sends every change that the mount holds back, and runs `then` before a call can add another one.
    pub(crate) async fn with_all_sent(&self, then: impl FnOnce(&mut State)) -> Result<()> {
        self.state.lock().queue.pauses += 1;
        let _pause = Pause(self);
        loop {
            let new_files: Vec<NodeId> = {
                let state = &mut *self.working_state()?;
                if state.new_files.is_empty() && state.queue.len() == 0 && *self.rounds.borrow() >= state.queue.round {
                    then(state);
                    return Ok(());
                }
                state.new_files.keys().copied().collect()
            };
            self.store_creations(new_files).await?;
            self.drain().await?;
        }
    }
}

fn count_recalls(state: &mut State, recalls: Recalls) {
    state.counts.recalls += recalls.count;
    // The mount's own removal of a directory ends its delegation too.
    for root in recalls.lost {
        let is_lost = state.tree.node(root).is_ok_and(|it| it.link != Link::Removed && it.changes_in_flight == 0);
        state.counts.lost_delegations += u64::from(is_lost);
    }
}

struct Pause<'a>(&'a Filesystem);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.state.lock().queue.pauses -= 1;
        self.0.delegations_changed.notify_waiters();
    }
}
