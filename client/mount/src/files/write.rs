//! Opens, writes and truncates files. The data is staged, and no request is made.

use std::time::Duration;

use common::units::CHUNK_BYTES_MAX;
use proto::CHUNKS_PER_VERSION_MAX;
use proto::metadata::MODIFIED_NANOS;

use super::OpenFiles;
use crate::attributes::AttributeChange;
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::handles::{HandleId, OpenFile};
use crate::state::node::NodeId;
use crate::state::reliance::SessionId;

const FILE_BYTES_MAX: u64 = CHUNKS_PER_VERSION_MAX as u64 * CHUNK_BYTES_MAX;
const TOO_LARGE: Error = Error::new(Errno::FBIG, "the file would exceed the largest size that DBFS can store");
/// How long a publication waits for the rest of an append that the kernel may have split.
const APPEND_WAIT: Duration = Duration::from_millis(250);

impl OpenFiles {
    pub(crate) fn add_handle(&self, state: &mut State, open: OpenFile) -> Result<HandleId> {
        let OpenFile { id, mode, session } = open;
        if mode.truncates {
            self.truncate(state, id, 0, session)?;
            state.tree.file(id)?.mark_truncated_by_open();
        }
        let file = state.tree.file(id)?;
        // The `open` of a retry can overtake the release of the handle whose content was refused.
        if mode.writes && file.state().failure().is_none() {
            file.created_at = None;
        }
        file.users += 1;
        file.overwriters += u32::from(mode.overwrites());
        state.tree.hold(id);
        Ok(state.handles.add_file(open))
    }

    /// Writes `bytes` at `offset`, or with `None` at the end. Returns the offset. `may_continue`: the next append may
    /// be the rest of the same system call.
    pub(crate) fn write(&self, handle: HandleId, offset: Option<u64>, bytes: &[u8], may_continue: bool) -> Result<u64> {
        let is_append = offset.is_none();
        let state = &mut *self.context.writable_state()?;
        let OpenFile { id, session, .. } = state.handles.file(handle)?;
        let time = self.context.next_time();
        let node = state.tree.node(id)?;
        node.file()?.growth.admitted_size = 0;
        let offset = offset.unwrap_or(node.file()?.content().size);
        if offset.saturating_add(bytes.len() as u64) > FILE_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        if bytes.is_empty() {
            return Ok(offset);
        }
        self.locks.record_reliance(node, session);
        let file = node.file()?;
        file.record_writer(handle.0);
        match is_append {
            true => file.append(bytes, &self.context.staging),
            false => file.write(offset, bytes, &self.context.staging),
        }
        file.growth.unfinished_until = (is_append && may_continue).then(|| self.context.now() + APPEND_WAIT);
        node.properties.touch(time);
        self.context.counts.lock().written_bytes += bytes.len() as u64;
        Ok(offset)
    }

    /// Clears the set-user-id and set-group-id bits of a file that is being changed.
    pub(crate) fn drop_privileges(&self, id: NodeId) -> Result<()> {
        let tree = &mut self.context.writable_state()?.tree;
        let change = AttributeChange { drops_privileges: true, ..AttributeChange::default() };
        let old = tree.attributes(id, self.context.now())?;
        let node = tree.node(id)?;
        let edit = change.to_edit(&node.properties, &old, self.context.options.owner, 0);
        if !edit.is_empty() {
            node.defer(edit, node.properties.changed);
        }
        Ok(())
    }

    pub(crate) fn truncate(&self, state: &mut State, id: NodeId, size: u64, session: SessionId) -> Result<()> {
        state.tree.file(id)?.growth.admitted_size = 0;
        if size > FILE_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let time = self.context.next_time();
        // A program that empties such a file means it to be empty, which takes a new version.
        let is_incomplete = size == 0 && self.publisher.may_be_incomplete(state, id);
        let node = state.tree.node(id)?;
        node.file()?.check_not_fenced()?;
        node.properties.touch(time);
        self.locks.record_reliance(node, session);
        let file = node.file()?;
        file.refused_write = None;
        if file.users == 0 {
            file.created_at = None;
        }
        if size == file.content().size && !is_incomplete {
            node.pending.insert(MODIFIED_NANOS.to_owned(), Some(time.to_string()));
        } else {
            file.truncate(size);
        }
        Ok(())
    }
}
