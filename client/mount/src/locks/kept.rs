//! Keeps a grant after the last program has released its lock, so that the next lock costs no commit.
//!
//! Invariant: a kept grant is an ordinary lock at the supernodes, and any lock of another client recalls the delegation
//! under which it was granted. The mount releases the grant before it returns that delegation. Exclusion therefore
//! never depends on a delegation.

use std::sync::Arc;

use futures::FutureExt;

use super::{FileLocks, LockTable, Locks};
use crate::state::node::{Link, NodeId};
use crate::state::policy::DelegationId;
use crate::state::tree::Tree;

impl Locks {
    /// The delegation of the file, if the lock of another client would recall it.
    pub(super) fn keeping_delegation(&self, tree: &mut Tree, id: NodeId) -> Option<DelegationId> {
        let policy = tree.policy(id);
        let is_recalled_by_locks = policy.queues_changes() || policy.defers_creation();
        let is_linked = tree.node(id).is_ok_and(|node| node.link == Link::Linked);
        tree.delegation_of(id).filter(|_| is_recalled_by_locks && is_linked)
    }

    /// A grant from before the delegation is not kept, because `dbfs lease break` may have ended it unnoticed. Nor is
    /// an idle one, because it would block other machines until the lease expires if this mount stopped answering.
    pub(super) fn may_keep(&self, tree: &mut Tree, id: NodeId, table: &LockTable) -> bool {
        let is_idle = self.context.now().since(table.used_at) >= tree.delegations.trust;
        !is_idle && table.granted_under.is_some() && table.granted_under == self.keeping_delegation(tree, id)
    }

    /// Gives back the grants that may no longer be kept. The returned future need not be polled.
    pub(crate) fn release_kept(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let tree = &mut self.context.state().tree;
        let mut kept = Vec::new();
        for (&number, table) in self.tables.lock().iter_mut() {
            if let Some(id) = table.kept_for.filter(|id| !self.may_keep(tree, *id, table)) {
                kept.push((id, self.begin_use(number, table)));
            }
        }
        let release =
            |(id, file): (NodeId, FileLocks)| self.context.tasks.start(async move { file.reduce(id, None).await });
        futures::future::join_all(kept.into_iter().map(release)).map(drop)
    }
}
