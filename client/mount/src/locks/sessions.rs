//! Ties changes to the locks on which they rely. `state/reliance.rs` has the rule.

use std::sync::Arc;

use super::{FileLocks, LockTable, Locks};
use crate::error::Result;
use crate::state::handles::HandleId;
use crate::state::node::{Node, NodeId};
use crate::state::reliance::{Reliance, SessionId, TENURES_PER_WRITE_MAX};

impl Locks {
    /// Call this before a program in `session` changes the content of `node`, or after it has deferred an edit.
    pub(crate) fn record_reliance(&self, node: &mut Node, session: SessionId) {
        node.forget_ended_reliance();
        if let Ok(file) = node.file() {
            self.add_tenures(&mut file.reliance, session, file.lock_number);
        }
    }

    /// The epoch for a change of a name or of attributes by a program in `session`.
    pub(crate) fn epoch_of(&self, session: SessionId) -> u64 {
        let mut reliance = Reliance::default();
        self.add_tenures(&mut reliance, session, None);
        reliance.epoch()
    }

    /// Adds the locks of `session`, and any lock on the file `own`.
    fn add_tenures(&self, reliance: &mut Reliance, session: SessionId, own: Option<u64>) {
        let tables = self.tables.lock();
        let is_own = |number: &u64, table: &LockTable| own == Some(*number) && !table.sessions.is_empty();
        let held = tables.iter().filter(|(number, table)| is_own(number, table) || table.is_held_in(session));
        for (index, tenure) in held.filter_map(|(_, table)| table.tenure.as_ref()).enumerate() {
            if index < TENURES_PER_WRITE_MAX || tenure.is_lost() {
                reliance.add(tenure);
            }
        }
    }

    /// Fails if a program in `session` holds a lock that is lost.
    pub(crate) async fn check_session(self: &Arc<Self>, session: SessionId) -> Result<()> {
        self.check(self.find_unsafe(|table| table.is_held_in(session) && table.tenure.is_some())).await
    }

    /// Settles any doubt about the locks on which the changes of the file `id` rely.
    pub(crate) async fn confirm_reliance(self: &Arc<Self>, id: NodeId) -> Result<()> {
        let doubtful = {
            let mut state = self.context.working_state()?;
            let reliance = &state.tree.file(id)?.reliance;
            self.find_unsafe(|table| table.tenure.as_ref().is_some_and(|tenure| reliance.contains(tenure)))
        };
        self.check(doubtful).await
    }
}

impl LockTable {
    fn is_held_in(&self, session: SessionId) -> bool {
        self.sessions.iter().any(|(_, holder)| holder.may_be(session))
    }
}

impl FileLocks {
    /// Records that a program in `session` takes a lock through `handle`.
    pub(crate) fn add_holder(&self, handle: HandleId, session: SessionId) {
        self.table().sessions.insert((handle, session));
    }
}
