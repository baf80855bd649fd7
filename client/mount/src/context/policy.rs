//! Decides whether a call may rely on a delegation now. `delegation/` gets, renews and returns them.

use super::Context;
use crate::error::Result;
use crate::state::State;
use crate::state::node::NodeId;
use crate::state::policy::Policy;

impl Context {
    /// `Tree::policy`, for a caller that has not locked the state.
    pub(crate) fn policy(&self, id: NodeId) -> Policy {
        self.state().tree.policy(id)
    }

    /// `Tree::common_policy`, for a caller that has not locked the state.
    pub(crate) fn common_policy(&self, first: NodeId, others: impl IntoIterator<Item = NodeId>) -> Policy {
        self.state().tree.common_policy(first, others)
    }

    /// The node's policy, once the mount may rely on it. A call must begin with this before it answers from the cache.
    pub(crate) async fn confirm_policy(&self, id: NodeId) -> Result<Policy> {
        self.wait_for_state(|state| self.is_policy_confirmed(state, id)).await?;
        Ok(self.policy(id))
    }

    /// Like [`Context::confirm_policy`], but returns false instead of waiting.
    pub(crate) fn is_policy_confirmed(&self, state: &mut State, id: NodeId) -> bool {
        let Some(delegation) = state.tree.delegation_of(id) else { return true };
        self.check_expiry(state);
        state.tree.delegations.record_use(delegation, self.now());
        !state.tree.delegations.is_recalled(delegation)
    }

    pub(crate) fn check_expiry(&self, state: &mut State) {
        if state.tree.delegations.has_expired(self.moment()) {
            self.lose_delegations(state);
        }
    }

    pub(crate) fn lose_delegations(&self, state: &mut State) {
        self.counts.lock().lost_delegations += state.tree.delegations.count_kept();
        state.tree.delegations.lose_all();
        self.notify_change();
    }

    /// Call this when the cache may differ from the supernodes.
    pub(crate) fn give_up_delegations(&self, state: &mut State) {
        state.tree.delegations.give_up_all();
        self.notify_change();
    }

    /// Makes the reads after a lazy unmount ask the supernodes.
    pub(crate) fn forget_delegations(&self) {
        self.state().tree.delegations = Default::default();
        self.notify_change();
    }

    pub(crate) fn notify_change(&self) {
        self.changed.notify_waiters();
    }

    /// Waits for a `condition` whose changes call [`Context::notify_change`].
    pub(crate) async fn wait_for_state(&self, condition: impl Fn(&mut State) -> bool) -> Result<()> {
        loop {
            let changed = self.changed.notified();
            if condition(&mut *self.working_state()?) {
                return Ok(());
            }
            changed.await;
        }
    }
}
