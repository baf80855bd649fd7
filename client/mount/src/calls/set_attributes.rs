//! `chmod`, `chown`, `truncate` and `utimes`.
//!
//! The times of a file that has unpublished content travel with that content, and so do all changes of a file that is
//! being created. A shared mount sends other changes at once, so that they are ordered with those of other clients.

use crate::attributes::{AttributeChange, Attributes, Edit, sets_only_times};
use crate::delegation::request::Intent;
use crate::error::{Errno, Error, Result};
use crate::filesystem::{Filesystem, PreparedChange};
use crate::publish::job::attribute_action;
use crate::state::State;
use crate::state::node::{Link, NodeId};
use crate::state::write_state::WriteState;

impl Filesystem {
    /// `is_through_handle`: the call is `ftruncate`, so a later `close` publishes the new size.
    pub async fn set_attributes(
        &self,
        id: NodeId,
        mut change: AttributeChange,
        is_through_handle: bool,
    ) -> Result<Attributes> {
        let mut truncation = None;
        if let Some(size) = change.size {
            self.store_appends(id).await?;
            if !is_through_handle {
                self.require_current_name(id).await?;
            } else if size == 0 {
                self.refresh_if_empty(id).await?;
            }
            if std::mem::take(&mut change.drops_privileges) {
                self.drop_privileges(id)?;
            }
            let state = &mut *self.state_to_change(id)?;
            // The writes of another program may be incomplete. Its `close` publishes the truncation too.
            let is_written = matches!(state.tree.file(id)?.state(), WriteState::Dirty { .. });
            self.truncate(state, id, size)?;
            truncation = (!is_through_handle && !is_written).then(|| self.begin_use(state, id));
        }
        self.edit(id, |state, now| Ok(change.to_edit(&state.tree.attributes(id, self.now())?, now))).await?;
        if truncation.is_some() {
            self.publish_on_close(id).await?;
        }
        self.working_state()?.tree.attributes(id, self.now())
    }

    /// A truncation of a file that only seems empty would have no effect.
    async fn refresh_if_empty(&self, id: NodeId) -> Result<()> {
        let is_empty = {
            let tree = &mut self.working_state()?.tree;
            let node = tree.node(id)?;
            node.link != Link::Removed && !node.has_unpublished_content() && node.file()?.content().size == 0
        };
        if !is_empty || self.confirm_policy(id).await?.trusts_cache() {
            return Ok(());
        }
        let _turn = self.take_turn(Some(id)).await;
        match Box::pin(self.refresh_in_place(id)).await {
            Err(error) if !error.is_outdated() => Err(error),
            _ => Ok(()),
        }
    }

    /// Changes the metadata of a node. `build` gets the time of the change.
    pub(super) async fn edit(&self, id: NodeId, build: impl FnOnce(&mut State, i64) -> Result<Edit>) -> Result<()> {
        self.note_call_in_parent(id, Intent::Change).await;
        self.check_cached_name(id).await?;
        if self.policy(id).queues_changes() {
            self.wait_for_room_in_queue(id).await?;
        }
        let _turn = if self.policy(id).queues_changes() { None } else { self.take_turn(Some(id)).await };
        let (edit, change) = {
            let state = &mut *self.state_to_change(id)?;
            let policy = state.tree.policy(id);
            let is_private = state.tree.is_leased() || state.new_files.contains_key(&id);
            let time = self.next_time(state);
            let edit = build(state, time)?;
            let node = state.tree.node(id)?;
            let is_new =
                node.file().is_ok_and(|it| it.overwriters > 0 && it.stored.own().is_some_and(|it| it.since.is_none()));
            let belongs_to_content = node.has_unpublished_content() && (is_private || sets_only_times(&edit));
            if policy.queues_changes() || node.link == Link::Removed || belongs_to_content || is_new {
                node.defer(edit, time);
                self.enqueue(state, id);
                return Ok(());
            }
            let action = attribute_action(node, &edit);
            (edit, PreparedChange { time, action, _in_flight: vec![self.begin_change(state, id)] })
        };
        let time = change.time;
        let outcome = self.change(time, change.action).await;
        let mut state = self.state.lock();
        let node = state.tree.node(id)?;
        match outcome {
            Ok(()) => {
                node.pending.retain(|key, _| !edit.contains_key(key));
                node.properties.apply(&edit, time);
            }
            // Another client has removed the file. The conflict copy gets the change.
            Err(Error { errno: Errno::NOENT | Errno::STALE, .. }) if node.has_unpublished_content() => {
                node.defer(edit, time)
            }
            Err(Error { errno: Errno::NOENT, .. }) => return Err(Error::DISPLACED),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
