//! Notices that another client has taken over a lock, or has deleted a file for which programs wait.
//!
//! Invariant (P15): programs that have lost a lock can neither read nor change the file until they have closed it, as
//! in NFSv4. Their unpublished writes become a conflict copy. Continuing in that copy would split a database.
//!
//! While such programs believe that they hold the lock, the files that are named after the locked one are protected
//! too. SQLite would otherwise overwrite or delete the journal of the new holder, or leave a journal that undoes its
//! commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use proto::mounts::v1::LockMode;
use tokio::sync::Mutex;

use super::locks::{Acquisition, remove_if_unused};
use crate::data::base::lasting_digest;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::file::LOST_LOCK;
use crate::state::node::{EntryName, NodeId};

impl Filesystem {
    /// Whether the supernodes may have ended the mount's lock on the file `number`.
    pub(super) fn is_lock_in_doubt(&self, state: &State, number: u64) -> bool {
        let term = state.registration.term(self.moment());
        let table = state.locks.get(&number).filter(|table| table.granted != LockMode::None);
        table.is_some_and(|table| term.is_none() || table.confirmed_in != term)
    }

    /// Begins to confirm the locks that are in doubt.
    pub(crate) fn confirm_locks(&self) {
        let state = self.state.lock();
        for (&number, table) in state.locks.iter().filter(|(number, _)| self.is_lock_in_doubt(&state, **number)) {
            let turn = Arc::clone(&table.turn);
            drop(self.begin_confirmation(number, turn));
        }
    }

    fn begin_confirmation(&self, number: u64, turn: Arc<Mutex<()>>) -> BoxFuture<'static, Result<()>> {
        self.spawn(|filesystem| async move {
            let turn = turn.lock_owned().await;
            let confirmed = filesystem.confirm_lock(number).await;
            drop(turn);
            remove_if_unused(&mut filesystem.state.lock(), number);
            confirmed
        })
    }

    /// The inode number of a lock that guards `entry`, and that is lost or in doubt.
    pub(crate) fn unsafe_lock_beside(&self, state: &State, entry: &EntryName) -> Option<u64> {
        let mut guards = state.locks.iter().filter(|(_, table)| table.guards(entry));
        guards
            .find(|(number, table)| table.is_lost || self.is_lock_in_doubt(state, **number))
            .map(|(number, _)| *number)
    }

    /// Fails if `entry` is guarded by a lock that is lost.
    pub(crate) async fn check_lock_beside(&self, parent: NodeId, name: &str) -> Result<()> {
        let (number, confirmation) = {
            let state = self.working_state()?;
            if state.locks.is_empty() {
                return Ok(());
            }
            let Some(number) = self.unsafe_lock_beside(&state, &EntryName::new(parent, name)) else { return Ok(()) };
            let table = state.locks.get(&number).filter(|table| !table.is_lost).ok_or(LOST_LOCK)?;
            (number, self.begin_confirmation(number, Arc::clone(&table.turn)))
        };
        confirmation.await?;
        if self.state.lock().locks.get(&number).is_some_and(|table| table.is_lost) { Err(LOST_LOCK) } else { Ok(()) }
    }

    /// Like [`Filesystem::check_lock_beside`], for the name of a file.
    pub(crate) async fn check_lock_beside_file(&self, id: NodeId) -> Result<()> {
        let entry = self.working_state()?.tree.node(id)?.entry_name();
        self.check_lock_beside(entry.parent, &entry.name).await
    }

    /// Takes a lock that programs hold again, if it is in doubt. They have lost it if another client has it now, or has
    /// changed the file meanwhile. The caller must have the turn of the lock table.
    pub(super) async fn confirm_lock(&self, number: u64) -> Result<()> {
        let (holders, mode, is_pinned) = {
            let state = &mut *self.working_state()?;
            let holders = holders_of(state, number);
            let Some(table) = state.locks.get(&number).filter(|_| self.is_lock_in_doubt(state, number)) else {
                return Ok(());
            };
            (holders, table.granted, table.pinned.is_some())
        };
        let Some(&first) = holders.first() else { return Ok(()) };
        self.drain().await?;
        // A publication must not use the new lock before the comparison.
        let mut turns = Vec::new();
        for &id in &holders {
            turns.push(self.take_turn(Some(id)).await);
        }
        let is_intact = match self.acquire(first, number, mode).await? {
            Acquisition::Granted => is_pinned || self.have_current_version(first, &holders).await?,
            Acquisition::Refused => false,
            // The holder of a lock file usually deletes it, and its writes would conflict.
            Acquisition::Deleted => true,
        };
        if !is_intact {
            self.lose_lock(&mut self.state.lock(), number);
        }
        Ok(())
    }

    async fn have_current_version(&self, id: NodeId, holders: &BTreeSet<NodeId>) -> Result<bool> {
        let location = self.working_state()?.tree.location(id)?;
        let entry = self.ask_for_file(&location, false).await?.node.and_then(|node| node.entry).unwrap_or_default();
        let current = lasting_digest(&entry);
        let tree = &mut self.working_state()?.tree;
        Ok(holders.iter().all(|id| tree.file(*id).is_ok_and(|file| file.content().base.digest == current)))
    }

    /// Fences the nodes that have relied on the lock of the file `number`. The local locks stay until they are
    /// released.
    pub(crate) fn lose_lock(&self, state: &mut State, number: u64) {
        let holders = holders_of(state, number);
        state.locks.entry(number).and_modify(|table| table.is_lost |= !holders.is_empty());
        for id in holders {
            let Ok(location) = state.tree.location(id) else { continue };
            tracing::warn!(path = %location.path, "a lock was lost; calls on the file fail until it is opened again");
            state.tree.file(id).map(|file| file.lost_lock = Some(number)).ok();
            state.tree.disown(id);
            drop(self.kernel().forget_content(id));
        }
        state.locks.entry(number).and_modify(|table| table.confirmed_in = None);
    }

    /// Call this before a deleted file is locked. Its program then sees that the name has another file, or none.
    pub(super) async fn record_deletion(&self, id: NodeId) -> Result<()> {
        let names = {
            let tree = &mut self.working_state()?.tree;
            tree.disown(id);
            let node = tree.node(id)?;
            node.is_deleted = true;
            node.cached_names.iter().map(|name| name.entry.clone()).collect()
        };
        self.kernel().forget_names(names).await;
        self.kernel().forget_content(id).await;
        Ok(())
    }
}

/// The nodes through which programs hold locks on the file `number`, and that are not fenced yet.
fn holders_of(state: &mut State, number: u64) -> BTreeSet<NodeId> {
    let State { locks, handles, tree, .. } = state;
    let Some(table) = locks.get(&number) else { return BTreeSet::new() };
    let holders = handles.files.iter().filter(|(handle, _)| table.held.has_lock_of(**handle)).map(|(_, open)| open.id);
    holders.filter(|id| tree.file(*id).is_ok_and(|file| file.lost_lock.is_none())).collect()
}
