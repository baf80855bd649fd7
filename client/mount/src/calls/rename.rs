//! `rename`.
//!
//! Invariant: a file that replaces another does so with its content. Programs save by writing a new file and renaming
//! it, and must not be left with an empty one. See also `publish/incomplete.rs`.

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::quota_room::Amount;

use super::lookup::check_name;
use super::name_change::{ChangedNodes, NameChange, Route};
use super::remove::{is_version_unknown, queued_condition};
use crate::attributes::Kind;
use crate::context::reservation::Reservation;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::claims::Claim;
use crate::state::file::{File, StoredVersion};
use crate::state::node::{EntryName, NodeId};
use crate::state::unsent::Subject;

#[derive(Clone, Copy)]
struct Move<'a> {
    id: NodeId,
    from: &'a EntryName,
    to: &'a EntryName,
    replaced: Option<NodeId>,
    may_replace: bool,
}

impl Filesystem {
    /// Fails with `EEXIST` if `to` is in use, unless `may_replace`.
    pub async fn rename(&self, from: &EntryName, to: &EntryName, may_replace: bool) -> Result<()> {
        check_name(&to.name)?;
        self.context.state_to_change(to.parent)?.tree.path(to.parent, &to.name)?;
        let change = NameChange::Rename { from, to };
        let _admission = self.begin_name_change(change).await?;
        let known = self.context.state_to_change(from.parent)?.tree.child(from.parent, &from.name)?;
        let known = known.filter(|_| !self.context.policy(from.parent).trusts_cache());
        let id = if known.is_some() { known } else { self.names.find(from.parent, &from.name).await? }
            .ok_or(Error::ABSENT)?;
        // The policy may have changed during that lookup.
        let target_queues = change.route(&mut self.context.state()) == Route::Queued;
        let replaced = if target_queues {
            self.names.find(to.parent, &to.name).await?
        } else {
            self.context.state().tree.child(to.parent, &to.name)?
        };
        if replaced == Some(id) {
            return Ok(());
        }
        let moved = self.move_entry(Move { id, from, to, replaced, may_replace }, target_queues).await;
        moved.inspect_err(|error| drop(self.publisher.record_failed_rename(id, error)))
    }

    async fn move_entry(&self, it: Move<'_>, target_queues: bool) -> Result<()> {
        let Move { id, from, to, replaced, .. } = it;
        let is_file = self.context.state().tree.node(id)?.kind != Kind::Directory;
        let _room = if from.parent == to.parent { None } else { Box::pin(self.claim_room_for_move(it)).await? };
        if is_file && target_queues && self.queue_move(it).await? {
            return Ok(());
        }
        // The supernodes do not know of new files that are still open.
        if let Some(replaced) = replaced.filter(|_| target_queues && !is_file)
            && !self.names.is_empty_directory(replaced).await?
        {
            return Err(Error::NOT_EMPTY);
        }
        // The supernodes may refuse to move a directory for reasons that the mount cannot foresee.
        self.context.drain().await?;
        if replaced.is_some() {
            if is_file {
                self.publisher.save(id, Occasion::Sync).await?
            } else {
                self.publisher.with_all_sent(|_| ()).await?
            }
        }
        self.publisher.store_creations(replaced.into_iter().chain([id])).await?;
        let build = |state: &mut State| {
            let may_replace = match self.publisher.find_refusal(state, id) {
                Some(refusal) if it.may_replace && replaced.is_some() => return Err(refusal),
                refusal => it.may_replace && refusal.is_none(),
            };
            move_request(state, Move { may_replace, ..it }).map(Action::Rename)
        };
        let nodes = ChangedNodes { gains_name: Some(id), loses_name: replaced };
        let sent = self.send_name_change(NameChange::Rename { from, to }, nodes, build).await?;
        let names_left = sent.outcome?.other_names;
        let state = &mut *self.context.state();
        self.check_names_left(state, replaced, names_left);
        if !is_file && from.parent != to.parent {
            state.budgets.record_directory_move();
        }
        self.move_node(state, it, names_left, sent.time)
    }

    /// Checks a move to another directory against the quotas that it enters. The supernodes would overlook the changes
    /// that are not stored yet, both in the moved entry and at its destination.
    async fn claim_room_for_move(&self, it: Move<'_>) -> Result<Option<Reservation>> {
        let Move { id, from, to, replaced, .. } = it;
        let (must_ask_at_destination, must_measure) = {
            let state = &mut *self.context.working_state()?;
            if !state.budgets.may_limit_directories() {
                return Ok(None);
            }
            let knows_quotas = state.tree.policy(to.parent).defers_creation();
            let must_ask = !knows_quotas && !state.unsent_growth(id).is_zero();
            // A directory may bring quotas along.
            let joins_delegation = knows_quotas && !state.tree.common_policy(id, [to.parent]).defers_creation();
            let is_concerned = must_ask || joins_delegation || state.enters_quota(Some(from.parent), to.parent);
            (must_ask, is_concerned && state.tree.node(id)?.kind == Kind::Directory)
        };
        if must_ask_at_destination {
            self.publisher.ask_for_quotas(to.parent, 0, false).await;
        }
        let mut amount = Amount::default();
        if must_measure {
            self.context.drain().await?;
            let stored = self.publisher.ask_for_quotas(id, 0, true).await.unwrap_or_default();
            let unsent = self.context.state().unsent_growth(id);
            amount = Amount { bytes: stored.used_bytes, files: stored.used_files }.plus(unsent);
        }
        let of_file = |id| self.context.state().tree.file(id).map(|file| Amount::file(file.content().size)).ok();
        let amount = of_file(id).unwrap_or(amount).minus(replaced.and_then(of_file).unwrap_or_default());
        self.publisher.claim_room(Claim::Name { to: to.parent, from: Some(from.parent), amount }).await
    }

    /// Whether a queued move between these directories needs `Rename.is_acknowledged`. A new quota recalls a
    /// delegation, but not a lease.
    pub(super) fn may_meet_unknown_quota(&self, state: &State, from: NodeId, to: NodeId) -> bool {
        from != to && state.tree.is_leased() && self.servers.client.mounts().limits_directories()
    }

    /// Returns false if the move must be sent at once.
    async fn queue_move(&self, it: Move<'_>) -> Result<bool> {
        let _moved = self.publisher.wait_for_room_in_queue(Subject::Node(it.id)).await?;
        let _replaced;
        if let Some(replaced) = it.replaced {
            _replaced = self.context.announce(Subject::Node(replaced)).await?;
        }
        if !may_queue(&mut self.context.state(), it) {
            return Ok(false);
        }
        if self.has_queued_links(it) {
            self.context.drain().await?;
        }
        if self.must_publish_first(it)? {
            if it.replaced.is_some() {
                self.publisher.save(it.id, Occasion::Sync).await?
            } else {
                self.context.drain().await?
            }
        }
        let state = &mut *self.context.writable_state()?;
        if state.tree.child(it.from.parent, &it.from.name)? != Some(it.id) {
            return Err(Error::new(Errno::STALE, "the file has lost its name, because its content was refused"));
        }
        let it = Move { replaced: it.replaced.and(state.tree.child(it.to.parent, &it.to.name)?), ..it };
        if !may_queue(state, it) || (it.replaced.is_some() && self.publisher.may_be_incomplete(state, it.id)) {
            return Ok(false);
        }
        let replaced = it.replaced.and_then(|id| state.tree.node(id).ok());
        let names_left = replaced.map_or(0, |node| node.name_count().saturating_sub(1));
        let time = self.context.next_time();
        let expected = queued_condition(state, it.replaced);
        if state.tree.file(it.id)?.stored.exists() {
            let is_acknowledged = self.may_meet_unknown_quota(state, it.from.parent, it.to.parent);
            let action = Action::Rename(wire::Rename { expected, is_acknowledged, ..move_request(state, it)? });
            self.log_departure(state, it.from, time, action)?;
            state.queue.remember_move(it.id, it.from);
        } else {
            state.tree.file(it.id)?.replaced = expected.map(Box::new);
        }
        self.move_node(state, it, names_left, time)?;
        [it.id, it.from.parent, it.to.parent].into_iter().for_each(|id| self.publisher.enqueue(state, id));
        Ok(true)
    }

    /// A round sends links after moves, so a move cannot name a link that is still queued.
    fn has_queued_links(&self, it: Move<'_>) -> bool {
        let tree = &mut self.context.state().tree;
        it.replaced.into_iter().chain([it.id]).any(|id| {
            tree.node(id).is_ok_and(|node| node.has_links_in_flight() || node.unsent_names().next().is_some())
        })
    }

    /// Checks a move that is to be queued. A round sends moves before content, so a stored file must not have content
    /// waiting. A new file replaces the old one by being published, which cannot keep the old one for its readers,
    /// and is not ordered with changes through the other names of the old one.
    fn must_publish_first(&self, it: Move<'_>) -> Result<bool> {
        let state = &mut *self.context.writable_state()?;
        let mut replaces_used_file = false;
        if let Some(replaced) = it.replaced {
            if !it.may_replace {
                return Err(Error::EXISTS);
            }
            replaces_used_file =
                state.tree.file(replaced)?.disposal().is_open || state.tree.node(replaced)?.name_count() > 1;
            self.publisher.submit(state, it.id, Occasion::Implied);
        }
        let node = state.tree.node(it.id)?;
        let is_in_flight = node.changes_in_flight > 0;
        let file = node.file()?;
        let lacks_content = it.replaced.is_some() && file.has_unpublished_changes();
        if lacks_content && file.state().failure().is_some() {
            return Ok(true);
        }
        Ok(if file.stored.exists() {
            is_in_flight || file.ready().is_some() || lacks_content
        } else {
            replaces_used_file
        })
    }

    /// `names_left`: the number of names that the replaced file still has.
    fn move_node(&self, state: &mut State, it: Move<'_>, names_left: u32, time: i64) -> Result<()> {
        if let Some(replaced) = it.replaced {
            inherit_version(state, it.id, replaced).ok();
            self.remove_name(state, replaced, it.to, names_left, time);
        }
        state.tree.rename(it.id, it.from, it.to)?;
        let node = state.tree.node(it.id)?;
        node.move_cached_name(it.from, it.to);
        node.properties.changed = time;
        [it.from.parent, it.to.parent].into_iter().for_each(|directory| self.touch_directory(state, directory, time));
        Ok(())
    }
}

fn move_request(state: &mut State, it: Move<'_>) -> Result<wire::Rename> {
    let replaced = it.replaced.and_then(|id| state.tree.file(id).ok()).map(File::disposal_to_send);
    let from = state.tree.place(it.from.parent, &it.from.name)?;
    let to = state.tree.place(it.to.parent, &it.to.name)?;
    Ok(wire::Rename { from: Some(from), to: Some(to), if_absent: !it.may_replace, replaced, ..wire::Rename::default() })
}

/// The first publication of the file `id` replaces the stored version of `replaced`.
fn inherit_version(state: &mut State, id: NodeId, replaced: NodeId) -> Result<()> {
    let was_stored = state.tree.file(replaced)?.stored.exists();
    let new = state.tree.file(id)?;
    if was_stored && !new.stored.exists() {
        new.stored = StoredVersion::Kept;
    }
    Ok(())
}

fn may_queue(state: &mut State, it: Move<'_>) -> bool {
    let others = it.replaced.into_iter().chain([it.from.parent, it.to.parent]);
    let is_stored = state.tree.file(it.id).is_ok_and(|file| file.stored.exists());
    // Only the supernodes can promise that a stored file fits under another quota.
    let needs_room = is_stored && state.enters_quota(Some(it.from.parent), it.to.parent);
    state.tree.common_policy(it.id, others).queues_changes()
        && !needs_room
        && !it.replaced.is_some_and(|id| is_version_unknown(state, id) || state.must_send_before_removal(id))
        && !state.must_send_before_submission(it.id)
}
