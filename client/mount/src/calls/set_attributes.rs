//! `chmod`, `chown`, `truncate` and `utimes`.
//!
//! A change of a file that has unpublished content travels with that content.

use crate::attributes::{AttributeChange, Attributes, Edit};
use crate::errno::{Errno, Result};
use crate::filesystem::Filesystem;
use crate::publish::job::attribute_action;
use crate::state::State;
use crate::state::node::{Link, NodeId};

impl Filesystem {
    /// `is_through_handle`: the call is `ftruncate`, so a later `close` publishes the new size.
    pub async fn set_attributes(
        &self,
        id: NodeId,
        change: AttributeChange,
        is_through_handle: bool,
    ) -> Result<Attributes> {
        let mut truncation = None;
        if let Some(size) = change.size {
            if !is_through_handle {
                self.revalidate(id, false).await?;
            }
            let state = &mut *self.state_to_change(id)?;
            // The writes of another program may be incomplete. Its `close` publishes the truncation too.
            let is_written =
                state.tree.file(id).map(|file| file.content.sequence > file.submitted && file.content.is_dirty())?;
            self.truncate(state, id, size)?;
            truncation = (!is_through_handle && !is_written).then(|| self.begin_use(state, id));
        }
        self.edit(id, |state, now| Ok(change.to_edit(&state.tree.attributes(id, self.now())?, now))).await?;
        if truncation.is_some() {
            self.commit(id).await?;
        }
        self.working_state()?.tree.attributes(id, self.now())
    }

    /// Changes the metadata of a node. `build` gets the time of the change.
    pub(super) async fn edit(&self, id: NodeId, build: impl FnOnce(&mut State, i64) -> Result<Edit>) -> Result<()> {
        let _turn = if self.queues { None } else { self.take_turn(Some(id)).await };
        let (edit, time, action, _change) = {
            let state = &mut *self.state_to_change(id)?;
            let time = self.next_time(state);
            let edit = build(state, time)?;
            let node = state.tree.node(id)?;
            let is_new =
                node.file().is_ok_and(|it| it.overwriters > 0 && it.own_version.is_some_and(|it| it.since.is_none()));
            if self.queues || node.link == Link::Removed || node.has_dirty_content() || is_new {
                node.properties.apply(&edit, time);
                node.pending.extend(edit);
                self.enqueue(state, id);
                return Ok(());
            }
            let action = attribute_action(node, &edit);
            (edit, time, action, self.begin_change(state, id))
        };
        self.change(time, action).await.map_err(|errno| if errno == Errno::NOENT { Errno::STALE } else { errno })?;
        self.state.lock().tree.node(id)?.properties.apply(&edit, time);
        Ok(())
    }
}
