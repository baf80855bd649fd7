//! Makes the mount's lock at the supernodes follow the locks of its programs.
//!
//! A read lock below the lease of another mount excludes no writes. It *pins* the file to one version instead, and
//! becomes a write lock only if that version is still current.

use proto::error::ErrorCode;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{self as wire, LockMode};

use super::held::{HeldLocks, Lock};
use super::{FileLocks, LockTable, Locks};
use crate::error::{Error, Result};
use crate::registration::Term;
use crate::state::handles::HandleId;
use crate::state::node::NodeId;
use crate::state::reliance::Tenure;
use crate::state::tree::Tree;

/// Two mounts that hold a shared lock refuse each other's conversion to an exclusive one. If commits are slow, their
/// programs then release and retry in step. Each mount tries a random number of times, so that one outlasts the other.
const CONVERSION_TRIES_MAX: u64 = 4;
/// While this many files have locks, the mount keeps no further ones.
const KEPT_LOCKS_MAX: usize = 64;

/// The supernodes' answer to a request for a lock.
pub(crate) enum Acquisition {
    Granted,
    Refused,
    Deleted,
}

impl FileLocks {
    /// The grant that `request` needs, unless the mount has it. The policy of the node `id` must be confirmed.
    pub(crate) fn missing_grant(&self, id: NodeId, request: &Lock) -> Option<LockMode> {
        let tree = &mut self.locks.context.state().tree;
        let table = self.table();
        // A kept lock may have expired with its delegation.
        let may_have_expired = table.kept_for.is_some() && !self.locks.may_keep(tree, id, &table);
        let granted = if may_have_expired { table.held.mode() } else { table.granted };
        (request.mode() > granted || self.locks.is_in_doubt(&table)).then(|| request.mode().max(table.held.mode()))
    }

    /// Raises the grant for the node `id`. Programs that hold a lock already need [`FileLocks::confirm`] afterwards.
    pub(crate) async fn acquire(&self, id: NodeId, mode: LockMode) -> Result<Acquisition> {
        let context = &self.locks.context;
        let _turn = self.turns.grant.lock().await;
        let delegation = self.locks.keeping_delegation(&mut context.state().tree, id);
        let is_conversion = self.table().granted == LockMode::Shared;
        let mut retries = 0..if is_conversion { context.random.below(CONVERSION_TRIES_MAX) } else { 0 };
        let term = loop {
            let term = self.ensure_term().await?;
            match self.request(id, mode).await? {
                Acquisition::Granted => break term,
                Acquisition::Refused if retries.next().is_some() => {}
                failure => return Ok(failure),
            }
        };
        let state = &mut *context.state();
        let mut table = self.table();
        // The new grant does not show that an earlier one has lasted until now.
        if table.granted == LockMode::None || table.holders(state).is_empty() {
            table.confirmed_in = term;
            table.validated.clear();
        }
        table.granted = mode;
        table.granted_under = delegation;
        Ok(Acquisition::Granted)
    }

    /// Renews an expired registration, because other mounts could take its locks at once.
    pub(super) async fn ensure_term(&self) -> Result<Option<Term>> {
        let registration = &self.locks.registration;
        if registration.term().is_none() {
            Box::pin(registration.renew()).await?;
        }
        Ok(registration.term())
    }

    /// Asks the supernodes for the lock. The caller must have the turn of the grant.
    pub(super) async fn request(&self, id: NodeId, mode: LockMode) -> Result<Acquisition> {
        let Locks { context, servers, .. } = &*self.locks;
        let place = context.working_state()?.tree.node(id)?.place.clone();
        let action = self.to_action(place, mode);
        let attempt = || async {
            match servers.send(0, action.clone()).await? {
                Ok(outcome) => {
                    if outcome.is_below_lease {
                        self.table().pinned.get_or_insert_default();
                    }
                    self.record_grant(&outcome);
                    Ok(Acquisition::Granted)
                }
                Err(error) => match error.error_code() {
                    ErrorCode::Leased => Ok(Acquisition::Refused),
                    ErrorCode::Absent | ErrorCode::NotFound => Ok(Acquisition::Deleted),
                    _ => Err(servers.to_error(&error)),
                },
            }
        };
        servers.retry(attempt).await
    }

    fn to_action(&self, place: wire::Place, mode: LockMode) -> Action {
        let Locks { context, servers, .. } = &*self.locks;
        let new_epoch = if servers.client.mounts().fences_writes() { context.choose_number() } else { 0 };
        Action::SetLock(wire::SetLock { place: Some(place), number: self.number, mode: mode.into(), new_epoch })
    }

    /// Continues the tenure, or begins a new one. The lock file shows no trace of another holder, so an interruption is
    /// a loss.
    fn record_grant(&self, outcome: &wire::Outcome) {
        if outcome.is_below_lease {
            return;
        }
        if outcome.is_new_lock && self.table().tenure.is_some() {
            self.locks.lose(&mut self.locks.context.state(), self.number);
        }
        let table = &mut *self.table();
        match &table.tenure {
            Some(tenure) if table.is_lost || !tenure.is_lost() => tenure.set_epoch(outcome.lock_epoch),
            _ => table.tenure = Some(Tenure::new(outcome.lock_epoch)),
        }
    }

    /// Gives a node that has just been locked the current content.
    pub(crate) async fn validate(&self, id: NodeId) -> Result<()> {
        let Locks { context, servers, .. } = &*self.locks;
        if self.table().validated.contains(&id) {
            return Ok(());
        }
        if !context.confirm_policy(id).await?.trusts_cache() {
            let turn = context.take_turn(Some(id)).await;
            match servers.refresh_in_place(id).await {
                Err(error) if error.is_outdated() => {
                    drop(turn);
                    self.record_deletion(id).await?;
                }
                refreshed => drop(refreshed?),
            }
        }
        let state = &mut *context.state();
        let mut table = self.table();
        table.validated.push(id);
        if let Some(pinned) = &mut table.pinned {
            pinned.push(id);
            state.tree.file(id)?.is_pinned = true;
        }
        Ok(())
    }

    /// Returns false if an open node is pinned to an earlier version. The mount must hold the write lock.
    pub(crate) async fn unpin_if_current(&self, id: NodeId) -> Result<bool> {
        let Locks { context, servers, .. } = &*self.locks;
        let Some(pinned) = self.table().pinned.clone() else { return Ok(true) };
        let location = context.working_state()?.tree.location(id)?;
        let current =
            servers.ask_for_file(&location, false).await?.node.and_then(|node| node.entry).ok_or(Error::DISPLACED)?;
        let tree = &mut context.working_state()?.tree;
        for id in pinned {
            if tree.file(id).is_ok_and(|file| file.users > 0 && file.content().base.version != current.version) {
                return Ok(false);
            }
        }
        unpin(tree, &mut self.table());
        Ok(true)
    }

    /// Drops the locks of the `released` handle, and gives back what the mount no longer needs.
    pub(crate) async fn reduce(self, id: NodeId, released: Option<HandleId>) -> Result<()> {
        let _turn = self.take_turn().await;
        self.set_held(id, released.into_iter().fold(self.held(), HeldLocks::without)).await
    }

    /// Makes `held` the file's locks, and gives back what the mount no longer needs.
    pub(crate) async fn set_held(&self, id: NodeId, held: HeldLocks) -> Result<()> {
        let Locks { context, servers, tables, unlocked, .. } = &*self.locks;
        let _turn = self.turns.grant.lock().await;
        let mode = held.mode();
        let place = {
            let tree = &mut context.state().tree;
            let has_room = tables.lock().len() <= KEPT_LOCKS_MAX;
            let mut table = self.table();
            let may_keep = has_room && self.locks.may_keep(tree, id, &table);
            table.sessions.retain(|(handle, _)| held.has_lock_of(*handle));
            table.held = held;
            if mode == LockMode::None {
                unpin(tree, &mut table);
                table.validated.clear();
                if std::mem::take(&mut table.is_lost) {
                    table.confirmed_in = None;
                }
            }
            let has_more = table.granted > mode;
            // A recall waits for the release of a kept lock.
            table.kept_for = may_keep.then_some(id).or(table.kept_for).filter(|_| has_more);
            // A weaker lock would be a new one, if the stronger one is lost.
            if has_more && !may_keep && !table.is_lost {
                table.granted = mode;
                Some(tree.node(id).map(|node| node.place.clone()).unwrap_or_default())
            } else {
                None
            }
        };
        unlocked.notify_waiters();
        let Some(place) = place else { return Ok(()) };
        // Queued content may rely on the lock.
        context.drain().await?;
        context.wait_for_state(|state| !state.tree.has_stalled_edit_under_lock()).await?;
        let changed =
            servers.commit(wire::Change { action: Some(self.to_action(place, mode)), ..Default::default() }).await;
        if mode == LockMode::None {
            // Changes that are still unpublished were made under the lock, unless the mount has lost one.
            let epoch = changed.as_ref().map(|outcome| outcome.lock_epoch);
            let tenure = self.table().tenure.take();
            tenure.into_iter().filter(|it| epoch == Ok(it.epoch())).for_each(|it| it.set_epoch(0));
        } else if let Ok(outcome) = &changed {
            self.record_grant(outcome);
        }
        let mut table = self.table();
        table.kept_for = None;
        if changed.is_err() && mode == LockMode::Shared {
            // The file has lost its name. Keep the stronger lock until the last one is released.
            table.granted = LockMode::Exclusive;
            return Ok(());
        }
        changed.map(drop)
    }
}

fn unpin(tree: &mut Tree, table: &mut LockTable) {
    for id in table.pinned.take().unwrap_or_default() {
        if let Ok(file) = tree.file(id) {
            file.is_pinned = false;
        }
    }
}
