//! `unlink` and `rmdir`. A removed file stays usable for the programs that have it open.

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use crate::attributes::Kind;
use crate::error::{Error, Result};
use crate::filesystem::{Filesystem, PreparedChange};
use crate::state::State;
use crate::state::node::{EntryName, Link, NodeId};

impl Filesystem {
    /// Removes the file `name`, or with `is_directory` the empty directory.
    pub async fn remove(&self, parent: NodeId, name: &str, is_directory: bool) -> Result<()> {
        if self.policy(parent).queues_changes() {
            return self.queue_removal(parent, name, is_directory).await;
        }
        let id = self.state_to_change(parent)?.tree.child(parent, name)?;
        let _turn = self.take_turn(id).await;
        let change = {
            let state = &mut *self.writable_state()?;
            let action = self.removal(state, parent, name, is_directory)?;
            let changes: Vec<_> = id.into_iter().chain([parent]).map(|id| self.begin_change(state, id)).collect();
            PreparedChange { time: self.next_time(state), action, _in_flight: changes }
        };
        let time = change.time;
        self.change_names(&[&EntryName::new(parent, name)], self.change(time, change.action)).await?;
        let state = &mut *self.state.lock();
        self.touch_directory(state, parent, time);
        id.into_iter().for_each(|id| self.mark_removed(state, id, time));
        Ok(())
    }

    async fn queue_removal(&self, parent: NodeId, name: &str, is_directory: bool) -> Result<()> {
        self.wait_for_room_in_queue().await?;
        let id = self.find(parent, name).await?.ok_or(Error::ABSENT)?;
        if is_directory && !self.is_empty_directory(id).await? {
            return Err(Error::NOT_EMPTY);
        }
        let state = &mut *self.writable_state()?;
        let node = state.tree.node(id)?;
        if !is_directory && node.kind == Kind::Directory {
            return Err(Error::IS_DIRECTORY);
        }
        let is_stored = is_directory || node.file()?.stored.exists();
        let time = self.next_time(state);
        if is_stored {
            let action = self.removal(state, parent, name, is_directory)?;
            self.log_departure(state, parent, name, wire::Change { time_nanos: time, action: Some(action) })?;
        }
        self.touch_directory(state, parent, time);
        self.enqueue(state, parent);
        self.mark_removed(state, id, time);
        Ok(())
    }

    fn removal(&self, state: &mut State, parent: NodeId, name: &str, is_directory: bool) -> Result<Action> {
        let file = state.tree.child(parent, name)?.and_then(|id| state.tree.file(id).ok());
        let disposal = file.map(|file| file.disposal(false, self.now()));
        Ok(Action::Remove(wire::Remove { place: Some(state.tree.place(parent, name)?), is_directory, disposal }))
    }

    /// Queues `change`, which frees the name `name`. Until it is sent, the servers still list that name.
    pub(super) fn log_departure(
        &self,
        state: &mut State,
        parent: NodeId,
        name: &str,
        change: wire::Change,
    ) -> Result<()> {
        state.tree.directory(parent)?.removed.insert(name.to_owned(), state.queue.round + 1);
        state.queue.log.push(change);
        Ok(())
    }

    pub(super) fn mark_removed(&self, state: &mut State, id: NodeId, time: i64) {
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
