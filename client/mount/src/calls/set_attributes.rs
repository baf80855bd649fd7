//! `chmod`, `chown`, `truncate` and `utimes`.
//!
//! The times of a file that has unpublished content travel with that content, and so do all changes of a file that is
//! being created. A shared mount sends other changes at once, so that they are ordered with those of other clients.

use crate::attributes::{AttributeChange, Attributes, Edit, Kind, Time, sets_only_times};
use crate::context::changes::PreparedChange;
use crate::delegation::request::Intent;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::handles::OpenFile;
use crate::state::node::{Link, NodeId};
use crate::state::unsent::Subject;
use crate::state::write_state::WriteState;
use crate::upload::job::attribute_action;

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
            self.publisher.store_appends(id).await?;
            if !is_through_handle {
                self.names.require_current_name(id).await?;
                self.files.check_extension_by_name(id, size).await?;
            } else if size == 0 {
                self.refresh_if_empty(id).await?;
            } else {
                self.files.check_extension(id, size).await?;
            }
            if std::mem::take(&mut change.drops_privileges) {
                self.files.drop_privileges(id)?;
            }
            let state = &mut *self.context.state_to_change(id)?;
            // The writes of another program may be incomplete. Its `close` publishes the truncation too.
            let is_written = matches!(state.tree.file(id)?.state(), WriteState::Dirty { .. });
            self.files.truncate(state, id, size, self.session)?;
            truncation = (!is_through_handle && !is_written).then(|| self.publisher.begin_use(state, id));
        }
        if change.size.is_none() && matches!(change.modified, Some(Time::At(_))) {
            Box::pin(self.settle_time(id)).await?;
        }
        if change.mode.is_some() {
            self.refresh_acl(id).await?;
        }
        self.edit(id, |state, now| {
            let old = state.tree.attributes(id, self.context.now())?;
            Ok(change.to_edit(&state.tree.node(id)?.properties, &old, self.context.options.owner, now))
        })
        .await?;
        if truncation.is_some() {
            self.publisher.save(id, Occasion::Close).await?;
        }
        self.context.working_state()?.tree.attributes(id, self.context.now())
    }

    /// Completes the earlier changes that would otherwise overwrite the modification time that a program is setting.
    async fn settle_time(&self, id: NodeId) -> Result<()> {
        let (kind, may_be_mapped) = {
            let state = &mut *self.context.state_to_change(id)?;
            let node = state.tree.node(id)?;
            let is_open = node.file().is_ok_and(|file| file.users > 0);
            let allows_mapping = |open: OpenFile| open.id == id && open.mode.reads && open.mode.writes;
            (node.kind, is_open && state.handles.files().any(|(_, open)| allows_mapping(open)))
        };
        if may_be_mapped {
            // The kernel writes the changed pages of a shared mapping before it drops them.
            self.context.kernel().forget_content(id).await;
        }
        // A round of the queue sends the times of directories last.
        if kind == Kind::Directory && !self.context.policy(id).queues_changes() {
            self.publisher.store_creations_in(id).await?;
        }
        Ok(())
    }

    /// A truncation of a file that only seems empty would have no effect.
    async fn refresh_if_empty(&self, id: NodeId) -> Result<()> {
        let is_empty = {
            let tree = &mut self.context.working_state()?.tree;
            let node = tree.node(id)?;
            node.link != Link::Removed && !node.has_unpublished_content() && node.file()?.content().size == 0
        };
        if !is_empty || self.context.confirm_policy(id).await?.trusts_cache() {
            return Ok(());
        }
        let _turn = self.context.take_turn(Some(id)).await;
        match Box::pin(self.servers.refresh_in_place(id)).await {
            Err(error) if !error.is_outdated() => Err(error),
            _ => Ok(()),
        }
    }

    /// Changes the metadata of a node. `build` gets the time of the change.
    pub(super) async fn edit(&self, id: NodeId, build: impl FnOnce(&mut State, i64) -> Result<Edit>) -> Result<()> {
        self.delegator.note_call_in_parent(id, Intent::Change).await;
        self.names.check_cached_name(id).await?;
        let _announced;
        if self.context.policy(id).queues_changes() {
            _announced = self.publisher.wait_for_room_in_queue(Subject::Node(id)).await?;
        }
        let _turn =
            if self.context.policy(id).queues_changes() { None } else { self.context.take_turn(Some(id)).await };
        let (edit, change) = {
            let state = &mut *self.context.state_to_change(id)?;
            let policy = state.tree.policy(id);
            let is_private = state.tree.is_leased() || self.publisher.is_new(id);
            let time = self.context.next_time();
            let edit = build(state, time)?;
            let node = state.tree.node(id)?;
            let is_new =
                node.file().is_ok_and(|it| it.overwriters > 0 && it.stored.own().is_some_and(|it| it.since.is_none()));
            let belongs_to_content = node.has_unpublished_content() && (is_private || sets_only_times(&edit));
            if policy.queues_changes() || node.link == Link::Removed || belongs_to_content || is_new {
                node.defer(edit, time);
                self.locks.record_reliance(node, self.session);
                self.publisher.enqueue(state, id);
                return Ok(());
            }
            let action = attribute_action(node, &edit);
            (edit, PreparedChange { time, action, _in_flight: vec![self.context.begin_change(state, id)] })
        };
        let time = change.time;
        let outcome = self.send_change(time, change.action).await.map(drop);
        let mut state = self.context.state();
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
