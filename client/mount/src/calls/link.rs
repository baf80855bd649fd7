//! `link`.
//!
//! Invariant: a new name appears with the content that was written before. Programs publish a file by linking it.

use proto::mounts::LINKS_MAX;
use proto::quota_room::Amount;

use super::lookup::check_name;
use super::name_change::{ChangedNodes, NameChange, Route};
use crate::attributes::Kind;
use crate::context::reservation::Reservation;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::publish::links::link_action;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::claims::Claim;
use crate::state::node::{Entry, EntryName, Link, NodeId};
use crate::state::queue::ENTRIES_PER_CHANGE;
use crate::state::write_state::WriteState;

impl Filesystem {
    /// Gives the file `id` the further name `to`, which must be unused.
    pub async fn link(&self, id: NodeId, to: &EntryName) -> Result<Entry> {
        check_name(&to.name)?;
        self.check_link(id, to)?;
        let change = NameChange::Link { id, to };
        let admission = self.begin_name_change(change).await?;
        if admission.route == Route::Queued {
            self.publisher.save(id, Occasion::Close).await?;
            if self.names.find(to.parent, &to.name).await?.is_some() {
                return Err(Error::EXISTS);
            }
        }
        let _room = self.claim_room_for_link(id, to).await?;
        if admission.route == Route::Queued {
            let state = &mut *self.context.writable_state()?;
            if may_queue_link(state, id, to)? && change.route(state) == Route::Queued {
                return self.queue_link(state, id, to);
            }
        }
        self.names.check_cached_name(id).await?;
        self.publisher.save(id, Occasion::Sync).await?;
        self.publisher.store_creation_at(to.parent, &to.name).await?;
        self.context.drain().await?;
        let nodes = ChangedNodes { gains_name: Some(id), loses_name: None };
        let sent = self.send_name_change(change, nodes, |state| link_action(state, id, to)).await?;
        let state = &mut *self.context.working_state()?;
        let outcome = sent.outcome.map_err(|error| match error.errno {
            Errno::NOENT => self.names.refuse_node_as_stale(state, id, error),
            _ => error,
        })?;
        state.tree.node(id)?.set_other_names(outcome.other_names);
        let entry = self.add_link(state, id, to, sent.time)?;
        state.tree.node(id)?.record_link(to, outcome.version);
        state.queue.charge_space(entry.attributes.size, ENTRIES_PER_CHANGE);
        Ok(entry)
    }

    fn check_link(&self, id: NodeId, to: &EntryName) -> Result<()> {
        let tree = &mut self.context.state_to_change(to.parent)?.tree;
        tree.path(to.parent, &to.name)?;
        if tree.node(to.parent)?.link == Link::Removed || tree.node(id)?.link == Link::Removed {
            return Err(Error::new(Errno::NOENT, "the file or the directory has been removed"));
        }
        match tree.node(id)? {
            node if node.kind == Kind::Directory => Err(Error::new(Errno::PERM, "a directory cannot be linked")),
            node if node.is_in_snapshot => Err(Error::new(Errno::XDEV, "the file is in a snapshot")),
            _ => Ok(()),
        }
    }

    async fn claim_room_for_link(&self, id: NodeId, to: &EntryName) -> Result<Option<Reservation>> {
        let amount = Amount::file(self.context.working_state()?.tree.file(id)?.content().size);
        self.publisher.claim_room(Claim::Name { to: to.parent, from: None, amount }).await
    }

    fn queue_link(&self, state: &mut State, id: NodeId, to: &EntryName) -> Result<Entry> {
        let time = self.context.next_time();
        let node = state.tree.node(id)?;
        node.set_other_names(node.name_count());
        state.queue.add_link(node.file()?.content().size);
        let entry = self.add_link(state, id, to, time)?;
        state.tree.node(id)?.further_name(to).into_iter().for_each(|name| name.is_unsent = true);
        self.enqueue_link_count(state, id);
        self.publisher.enqueue(state, to.parent);
        Ok(entry)
    }

    /// Keeps the node and its link count until the next round has ended.
    pub(super) fn enqueue_link_count(&self, state: &mut State, id: NodeId) {
        if state.tree.policy(id).queues_changes()
            && let Ok(node) = state.tree.node(id)
        {
            node.links.get_or_insert_default().queued_round = Some(state.queue.next_round());
            self.publisher.enqueue(state, id);
        }
    }

    fn add_link(&self, state: &mut State, id: NodeId, to: &EntryName, time: i64) -> Result<Entry> {
        self.touch_directory(state, to.parent, time);
        state.tree.add_name(id, to)?;
        state.tree.confirm_name(id, to);
        state.tree.node(id)?.properties.changed = time;
        state.tree.mark_changed(id);
        state.tree.hold(id);
        Ok(Entry { id, attributes: state.tree.attributes(id, self.context.now())? })
    }
}

/// Whether the mount knows of no reason for the supernodes to refuse the link `to` the file.
fn may_queue_link(state: &mut State, id: NodeId, to: &EntryName) -> Result<bool> {
    // The removal of the first name would turn the link into a queued move.
    let from = state.tree.node(id)?.parent;
    if state.enters_quota(Some(from), to.parent) {
        return Ok(false);
    }
    let room = state.queue.room_in_quota();
    let node = state.tree.node(id)?;
    let may_have_name = node.link == Link::Linked && node.name_count() < LINKS_MAX;
    let file = node.file()?;
    let is_settled = matches!(file.state(), WriteState::Clean | WriteState::Submitted);
    Ok(may_have_name && is_settled && file.content().size <= room && state.queue.has_spare_entries())
}
