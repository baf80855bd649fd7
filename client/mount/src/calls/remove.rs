//! `unlink` and `rmdir`. A removed file stays usable for the programs that have it open.

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use super::name_change::{ChangedNodes, NameChange, Route};
use crate::attributes::Kind;
use crate::error::{Error, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::file::File;
use crate::state::node::{EntryName, Link, NodeId};
use crate::state::unsent::Subject;

impl Filesystem {
    /// Removes the file `name`, or with `is_directory` the empty directory.
    pub async fn remove(&self, parent: NodeId, name: &str, is_directory: bool) -> Result<()> {
        let entry = &EntryName::new(parent, name);
        let change = NameChange::Remove(entry);
        let admission = self.begin_name_change(change).await?;
        if admission.route == Route::Queued && self.queue_removal(entry, is_directory).await? {
            return Ok(());
        }
        let id = self.context.state_to_change(parent)?.tree.child(parent, name)?;
        if is_directory {
            self.publisher.with_all_sent(|_| ()).await?
        } else {
            self.publisher.store_creations(id).await?
        }
        let build = |state: &mut State| removal(state, parent, name, is_directory).map(Action::Remove);
        let sent = self.send_name_change(change, ChangedNodes { gains_name: None, loses_name: id }, build).await?;
        let names_left = sent.outcome?.other_names;
        let state = &mut *self.context.state();
        self.check_names_left(state, id, names_left);
        self.touch_directory(state, parent, sent.time);
        id.into_iter().for_each(|id| self.remove_name(state, id, entry, names_left, sent.time));
        Ok(())
    }

    /// Returns false if the removal must be sent at once.
    async fn queue_removal(&self, entry: &EntryName, is_directory: bool) -> Result<bool> {
        let _entry = self.publisher.wait_for_room_in_queue(Subject::Entry(entry.clone())).await?;
        let id = self.names.find(entry.parent, &entry.name).await?.ok_or(Error::ABSENT)?;
        // The link count changes at the other names of a file.
        let _node = self.context.announce(Subject::Node(id)).await?;
        if is_directory && !self.names.is_empty_directory(id).await? {
            return Err(Error::NOT_EMPTY);
        }
        // A round sends removals before content. The old file of a save must outlast the new one's arrival, or the
        // supernodes take the new file for an unrelated one and end its share links.
        if has_unsent_successor(&mut self.context.state(), id) {
            self.context.drain().await?;
        }
        while self.context.common_policy(entry.parent, [id]).queues_changes() {
            if self.try_queue_removal(id, entry, is_directory)? {
                return Ok(true);
            }
            self.context.drain().await?;
            drop(self.context.take_turn(Some(id)).await);
        }
        Ok(false)
    }

    /// Returns false if the queue must be sent first.
    fn try_queue_removal(&self, id: NodeId, entry: &EntryName, is_directory: bool) -> Result<bool> {
        let EntryName { parent, ref name } = *entry;
        let state = &mut *self.context.writable_state()?;
        // A refusal may have taken the name.
        if state.tree.child(parent, name)? != Some(id) {
            return Err(Error::DISPLACED);
        }
        if !state.tree.common_policy(parent, [id]).queues_changes() || is_version_unknown(state, id) {
            return Ok(false);
        }
        if state.must_send_before_removal(id) {
            return Ok(false);
        }
        let node = state.tree.node(id)?;
        if !is_directory && node.kind == Kind::Directory {
            return Err(Error::IS_DIRECTORY);
        }
        let is_stored = is_directory || node.file()?.stored.exists();
        // A round sends moves before content, so a new name would show the earlier content.
        let has_waiting_content = is_stored && node.file().is_ok_and(|file| file.ready().is_some());
        if node.has_links_in_flight() || (has_waiting_content && node.unsent_names().next().is_some()) {
            return Ok(false);
        }
        let names_left = node.name_count().saturating_sub(1);
        let is_unsent = node.further_name(entry).is_some_and(|name| name.is_unsent);
        // An unsent link and this removal amount to a rename, which is how git and mail programs publish a file.
        let successor = node.unsent_names().find(|_| !is_unsent).map(|name| {
            name.is_unsent = false;
            name.entry.clone()
        });
        let time = self.context.next_time();
        if is_stored && !is_unsent {
            let action = match successor {
                Some(to) => Action::Rename(wire::Rename {
                    from: Some(state.tree.place(parent, name)?),
                    to: Some(state.tree.place(to.parent, &to.name)?),
                    expected: queued_condition(state, None),
                    is_acknowledged: self.may_meet_unknown_quota(state, parent, to.parent),
                    ..wire::Rename::default()
                }),
                None => Action::Remove(wire::Remove {
                    expected: queued_condition(state, Some(id)),
                    ..removal(state, parent, name, is_directory)?
                }),
            };
            self.log_departure(state, entry, time, action)?;
        }
        self.touch_directory(state, parent, time);
        self.publisher.enqueue(state, parent);
        self.remove_name(state, id, entry, names_left, time);
        Ok(true)
    }

    /// Queues `action`, which frees the name `entry`. Until it is sent, the servers still list that name.
    pub(super) fn log_departure(&self, state: &mut State, entry: &EntryName, time: i64, action: Action) -> Result<()> {
        state.tree.directory(entry.parent)?.removed.insert(entry.name.clone(), state.queue.next_round());
        let lock_epoch = self.locks.epoch_of(self.session);
        state.queue.add_change(wire::Change { time_nanos: time, action: Some(action), lock_epoch });
        Ok(())
    }

    /// Call this after a request has removed a name that the tree gives to `id`. If the link count differs, the name
    /// may have belonged to another file, which a delegation covers under another name.
    pub(super) fn check_names_left(&self, state: &mut State, id: Option<NodeId>, names_left: u32) {
        let node = id.and_then(|id| state.tree.node(id).ok());
        if names_left != node.map_or(0, |node| node.name_count().saturating_sub(1)) {
            self.context.give_up_delegations(state);
        }
    }

    /// Records that this mount has taken the name `entry` from the node, which still has `names_left` names.
    pub(super) fn remove_name(&self, state: &mut State, id: NodeId, entry: &EntryName, names_left: u32, time: i64) {
        state.tree.node(id).map(|node| node.drop_cached_name(entry)).ok();
        if let Ok(file) = state.tree.file(id)
            && std::mem::take(&mut file.removals.is_pending)
        {
            file.removals.times.push(time);
            self.context.closed_removals.add_if_closed(file);
        }
        let Some(other_names) = names_left.checked_sub(1) else { return self.mark_removed(state, id, time) };
        if let Ok(node) = state.tree.node(id) {
            node.set_other_names(other_names);
            node.properties.changed = time;
        }
        state.tree.remove_link(id, entry);
        self.enqueue_link_count(state, id);
    }

    fn mark_removed(&self, state: &mut State, id: NodeId, time: i64) {
        self.publisher.forget_creation(id);
        state.tree.hold(id);
        state.tree.unlink(id, Link::Removed);
        state.tree.mark_changed(id);
        if let Ok(node) = state.tree.node(id) {
            node.properties.changed = time;
            if let Ok(file) = node.file() {
                file.take_ready();
                if file.users == 0 {
                    file.reset(Default::default());
                }
            }
        }
        state.tree.release(id, 1);
    }
}

fn removal(state: &mut State, parent: NodeId, name: &str, is_directory: bool) -> Result<wire::Remove> {
    let file = state.tree.child(parent, name)?.and_then(|id| state.tree.file(id).ok());
    let disposal = file.map(File::disposal_to_send);
    Ok(wire::Remove { place: Some(state.tree.place(parent, name)?), is_directory, disposal, expected: None })
}

/// Whether a file that is not stored yet has taken a former name of the file `id`.
fn has_unsent_successor(state: &mut State, id: NodeId) -> bool {
    state.queue.former_names(id).any(|entry| {
        let successor = state.tree.child(entry.parent, &entry.name).ok().flatten();
        successor.is_some_and(|successor| state.tree.file(successor).is_ok_and(|file| !file.stored.exists()))
    })
}

/// The condition of a queued change that takes its name from `file`, or that needs an unused name. A lease needs none.
pub(super) fn queued_condition(state: &mut State, file: Option<NodeId>) -> Option<wire::ExpectedFile> {
    match file {
        _ if state.tree.is_leased() => None,
        Some(id) => state.tree.node(id).ok()?.expected_file(),
        None => Some(wire::ExpectedFile::default()),
    }
}

/// Whether [`queued_condition`] must wait for the end of a publication.
pub(super) fn is_version_unknown(state: &mut State, id: NodeId) -> bool {
    !state.tree.is_leased() && state.tree.node(id).is_ok_and(|it| it.changes_in_flight > 0 && it.file().is_ok())
}
