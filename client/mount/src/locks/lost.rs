//! Notices that another client has taken over a lock, or has deleted a file for which programs wait.
//!
//! Invariant (P15): programs that have lost a lock can neither read nor change the file until they have closed it, as
//! in NFSv4. Their unpublished writes become a conflict copy. Continuing in that copy would split a database.
//!
//! While such programs believe that they hold the lock, their sessions can change nothing, and no program can change
//! the files that are named after the locked one. SQLite would otherwise overwrite or delete the journal of the new
//! holder, or leave a journal that undoes its commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use proto::mounts::v1::LockMode;

use super::grant::Acquisition;
use super::{FileLocks, LockTable, Locks};
use crate::data::base::lasting_digest;
use crate::error::{Error, Result};
use crate::state::State;
use crate::state::node::{Link, NodeId};
use crate::state::reliance::LOST_EPOCH;

impl Locks {
    /// Whether the supernodes may have ended the grant.
    pub(super) fn is_in_doubt(&self, table: &LockTable) -> bool {
        table.granted != LockMode::None && self.registration.term().is_none_or(|term| table.confirmed_in != Some(term))
    }

    /// Begins to confirm the locks that are in doubt.
    pub(crate) fn confirm_all(self: &Arc<Self>) {
        let mut doubtful = Vec::new();
        for (&number, table) in self.tables.lock().iter_mut().filter(|(_, table)| self.is_in_doubt(table)) {
            doubtful.push(self.begin_use(number, table));
        }
        doubtful.into_iter().for_each(|file| drop(self.begin_confirmation(file)));
    }

    /// Runs in a task, because a lock that is taken again must also be compared. Returns whether it is lost.
    fn begin_confirmation(&self, file: FileLocks) -> BoxFuture<'static, Result<bool>> {
        self.context.tasks.start(async move { file.confirm().await.map(|()| file.table().is_lost) })
    }

    fn is_unsafe(&self, table: &LockTable) -> bool {
        table.is_lost || self.is_in_doubt(table)
    }

    /// Whether the entry is guarded by a lock that is lost or in doubt.
    pub(crate) fn is_unguarded(&self, parent: NodeId, name: &str) -> bool {
        self.tables.lock().values().any(|table| table.guards(parent, name) && self.is_unsafe(table))
    }

    /// Fails if the entry is guarded by a lock that is lost.
    pub(crate) async fn check_beside(self: &Arc<Self>, parent: NodeId, name: &str) -> Result<()> {
        self.check(self.find_unsafe(|table| table.guards(parent, name))).await
    }

    /// The locks that meet `condition`, and are lost or in doubt.
    pub(super) fn find_unsafe(self: &Arc<Self>, condition: impl Fn(&LockTable) -> bool) -> Vec<FileLocks> {
        let tables = &mut *self.tables.lock();
        let found = tables.iter_mut().filter(|(_, table)| condition(table) && self.is_unsafe(table));
        found.map(|(&number, table)| self.begin_use(number, table)).collect()
    }

    /// Fails if one of the locks is lost.
    pub(super) async fn check(&self, doubtful: Vec<FileLocks>) -> Result<()> {
        for file in doubtful {
            let was_lost = file.table().is_lost;
            if was_lost || self.begin_confirmation(file).await? {
                return Err(Error::LOST_LOCK);
            }
        }
        Ok(())
    }

    /// Like [`Locks::check_beside`], for the name of a file.
    pub(crate) async fn check_beside_file(self: &Arc<Self>, id: NodeId) -> Result<()> {
        if self.tables.lock().is_empty() {
            return Ok(());
        }
        let entry = self.context.working_state()?.tree.node(id)?.entry_name();
        self.check_beside(entry.parent, &entry.name).await
    }

    /// Fences the nodes that have relied on the lock of the file `number`. The local locks stay until they are
    /// released.
    pub(crate) fn lose(&self, state: &mut State, number: u64) {
        let tables = &mut *self.tables.lock();
        let Some(table) = tables.get_mut(&number) else { return };
        let holders = table.holders(state);
        table.is_lost |= !holders.is_empty();
        table.confirmed_in = None;
        table.tenure.iter().for_each(|tenure| tenure.set_epoch(LOST_EPOCH));
        for id in holders {
            let Ok(location) = state.tree.location(id) else { continue };
            tracing::warn!(path = %location.path, "a lock was lost; calls on the file fail until it is opened again");
            state.tree.file(id).map(|file| file.lost_lock = Some(number)).ok();
            state.tree.disown(id);
            drop(self.context.kernel().forget_content(id));
        }
    }
}

impl LockTable {
    /// Whether programs hold a lock that may also guard the entry, as the lock on `db` guards `db-journal`.
    fn guards(&self, parent: NodeId, name: &str) -> bool {
        let locked = self.entry.as_ref().filter(|locked| locked.parent == parent && self.held.len() > 0);
        locked.and_then(|locked| name.strip_prefix(&locked.name)).is_some_and(|rest| rest.starts_with(['-', '.']))
    }
}

impl FileLocks {
    /// Takes a lock that programs hold again, if it is in doubt. They have lost it if another client has taken it, or
    /// has changed, replaced or deleted the file meanwhile.
    pub(crate) async fn confirm(&self) -> Result<()> {
        let context = &self.locks.context;
        let _turn = self.turns.grant.lock().await;
        let (holders, mode, is_pinned) = {
            let state = &mut *context.working_state()?;
            let table = self.table();
            if !self.locks.is_in_doubt(&table) {
                return Ok(());
            }
            (table.holders(state), table.granted, table.pinned.is_some())
        };
        let Some(&first) = holders.first() else { return Ok(()) };
        context.drain().await?;
        // A publication must not use the new lock before the comparison.
        let mut turns = Vec::new();
        for &id in &holders {
            turns.push(context.take_turn(Some(id)).await);
        }
        let term = self.ensure_term().await?;
        let is_intact = match self.request(first, mode).await? {
            Acquisition::Granted => is_pinned || self.have_current_version(first, &holders).await?,
            Acquisition::Refused => false,
            // The holder of a lock file usually deletes it.
            Acquisition::Deleted => {
                context.state().tree.node(first).is_ok_and(|node| node.link == Link::Removed || node.is_deleted)
            }
        };
        if is_intact && !self.table().is_lost {
            self.table().confirmed_in = term;
        } else {
            self.locks.lose(&mut context.state(), self.number);
        }
        Ok(())
    }

    async fn have_current_version(&self, id: NodeId, holders: &BTreeSet<NodeId>) -> Result<bool> {
        let Locks { context, servers, .. } = &*self.locks;
        let location = context.working_state()?.tree.location(id)?;
        let entry = servers.ask_for_file(&location, false).await?.node.and_then(|node| node.entry).unwrap_or_default();
        let current = lasting_digest(&entry);
        let tree = &mut context.working_state()?.tree;
        Ok(holders.iter().all(|id| tree.file(*id).is_ok_and(|file| file.content().base.digest == current)))
    }

    /// Call this before a deleted file is locked. Its program then sees that the name has another file, or none.
    pub(crate) async fn record_deletion(&self, id: NodeId) -> Result<()> {
        let context = &self.locks.context;
        let names = {
            let tree = &mut context.working_state()?.tree;
            tree.disown(id);
            let node = tree.node(id)?;
            node.is_deleted = true;
            node.cached_names.iter().map(|name| name.entry.clone()).collect()
        };
        context.kernel().forget_names(names).await;
        context.kernel().forget_content(id).await;
        Ok(())
    }
}
