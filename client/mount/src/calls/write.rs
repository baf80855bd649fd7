//! Writes and truncates files. The data is staged, and no request is made unless room is needed.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::units::CHUNK_BYTES_MAX;
use proto::CHUNKS_PER_VERSION_MAX;
use proto::metadata::MODIFIED_NANOS;

use crate::attributes::AttributeChange;
use crate::data::content::{BLOCK_BYTES, Data, Extent};
use crate::error::{Errno, Error, Result};
use crate::filesystem::{Filesystem, run_blocking};
use crate::state::State;
use crate::state::handles::HandleId;
use crate::state::node::NodeId;

const FILE_BYTES_MAX: u64 = CHUNKS_PER_VERSION_MAX as u64 * CHUNK_BYTES_MAX;
const TOO_LARGE: Error = Error::new(Errno::FBIG, "the file would exceed the largest size that DBFS can store");
/// How often a write looks for room while all memory belongs to publications.
const ROOM_POLL_PERIOD: Duration = Duration::from_millis(20);
/// How long a publication waits for the rest of an append that the kernel may have split.
const APPEND_WAIT: Duration = Duration::from_millis(250);
/// How many blocks of a long sequential write are spilled at once. Its chunks in flight must outlast that step, or else
/// the servers are idle.
const SPILL_STEP_BLOCKS: usize = 8;

/// The mode of `fallocate`.
#[derive(Clone, Copy, Debug)]
pub struct Allocation {
    /// The range becomes a hole.
    pub zeroes: bool,
    /// The file grows to the end of the range.
    pub extends: bool,
}

impl Filesystem {
    /// Waits until the file can take another write. Call this before [`Filesystem::write`].
    pub async fn wait_for_room(&self, handle: HandleId) -> Result<()> {
        let id = self.writable_state()?.handles.file(handle)?.id;
        self.stream_finished_chunks(id).await?;
        while self.staging.is_memory_full() {
            let _spilling = self.spilling.lock().await;
            if self.state.lock().queue.has_content() {
                self.drain().await?;
            }
            if !self.staging.is_memory_full() {
                break;
            }
            match self.spill().await {
                Ok(true) => {}
                Ok(false) => self.clock.sleep(ROOM_POLL_PERIOD).await,
                Err(Error { errno: Errno::NOSPC, .. }) => Box::pin(self.free_staging_space(id)).await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Writes `bytes` at `offset`, or with `None` at the end. Returns the offset.
    pub fn write(&self, handle: HandleId, offset: Option<u64>, bytes: &[u8]) -> Result<u64> {
        self.write_part(handle, offset, bytes, false)
    }

    /// Like [`Filesystem::write`]. `may_continue`: the next append may be the rest of the same system call.
    pub(crate) fn write_part(
        &self,
        handle: HandleId,
        offset: Option<u64>,
        bytes: &[u8],
        may_continue: bool,
    ) -> Result<u64> {
        let is_append = offset.is_none();
        let state = &mut *self.writable_state()?;
        let id = state.handles.file(handle)?.id;
        let time = self.next_time(state);
        let node = state.tree.node(id)?;
        let file = node.file()?;
        let offset = offset.unwrap_or(file.content().size);
        if offset.saturating_add(bytes.len() as u64) > FILE_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        match is_append {
            _ if bytes.is_empty() => return Ok(offset),
            true => file.append(bytes, &self.staging),
            false => file.write(offset, bytes, &self.staging),
        }
        file.growth.unfinished_until = (is_append && may_continue).then(|| self.now() + APPEND_WAIT);
        node.properties.touch(time);
        state.counts.written_bytes += bytes.len() as u64;
        Ok(offset)
    }

    /// `fallocate`. No space is reserved.
    pub async fn allocate(&self, handle: HandleId, range: Range<u64>, mode: Allocation) -> Result<()> {
        let id = self.writable_state()?.handles.file(handle)?.id;
        if mode.zeroes || mode.extends {
            self.store_appends(id).await?;
        }
        let state = &mut *self.state_to_change(id)?;
        state.tree.file(id)?.check_not_fenced()?;
        let size = state.tree.file(id)?.content().size;
        if mode.extends && range.end > size {
            self.truncate(state, id, range.end)?;
        }
        let zeroed = range.start..range.end.min(size);
        if mode.zeroes && !zeroed.is_empty() {
            let time = self.next_time(state);
            let node = state.tree.node(id)?;
            node.properties.touch(time);
            node.file()?.zero(zeroed);
        }
        Ok(())
    }

    /// Clears the set-user-id and set-group-id bits of a file that is being changed.
    pub(crate) fn drop_privileges(&self, id: NodeId) -> Result<()> {
        let tree = &mut self.writable_state()?.tree;
        let change = AttributeChange { drops_privileges: true, ..AttributeChange::default() };
        let edit = change.to_edit(&tree.attributes(id, self.now())?, 0);
        let node = tree.node(id)?;
        if !edit.is_empty() {
            node.defer(edit, node.properties.changed);
        }
        Ok(())
    }

    pub(super) fn truncate(&self, state: &mut State, id: NodeId, size: u64) -> Result<()> {
        if size > FILE_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let time = self.next_time(state);
        let node = state.tree.node(id)?;
        node.file()?.check_not_fenced()?;
        node.properties.touch(time);
        let file = node.file()?;
        file.refused_write = None;
        if size == file.content().size {
            node.pending.insert(MODIFIED_NANOS.to_owned(), Some(time.to_string()));
        } else {
            file.truncate(size);
        }
        Ok(())
    }

    /// Returns the unused space of the staging file to the local disk.
    pub(crate) async fn shrink_staging_file(&self) {
        if self.staging.has_released_slots() {
            let staging = Arc::clone(&self.staging);
            tokio::task::spawn_blocking(move || staging.punch_released_slots()).await.ok();
        }
    }

    /// The first blocks of long sequential writes, or else all data that open files have in memory.
    fn extents_to_spill(&self) -> Result<Vec<(NodeId, Extent)>> {
        let State { handles, tree, .. } = &mut *self.working_state()?;
        let files: std::collections::BTreeSet<NodeId> = handles.files.values().map(|open| open.id).collect();
        let is_in_memory = |extent: &Extent| matches!(extent.data, Data::Memory(_));
        let mut extents = Vec::new();
        for &id in &files {
            let file = tree.file(id)?;
            let sent = file.content().extents_within(file.stream.run.start..file.stream.sent);
            let blocks = sent.filter(|it| is_in_memory(it) && it.length == BLOCK_BYTES);
            extents.extend(blocks.take(SPILL_STEP_BLOCKS).map(|extent| (id, extent)));
        }
        if extents.is_empty() {
            for id in files {
                extents.extend(tree.file(id)?.content().extents().filter(is_in_memory).map(|extent| (id, extent)));
            }
        }
        Ok(extents)
    }

    /// Moves data from memory to the staging file. Returns whether there was any.
    async fn spill(&self) -> Result<bool> {
        let extents = self.extents_to_spill()?;
        let filesystem = self.clone();
        let has_data = !extents.is_empty();
        run_blocking(move || {
            for (id, extent) in extents {
                let Data::Memory(block) = &extent.data else { continue };
                let bytes = block.to_bytes().slice(extent.skip as usize..).slice(..extent.length as usize);
                let spilled = Data::Disk(Arc::new(filesystem.cache.with_room(|| filesystem.staging.spill(&bytes))?));
                if let Ok(file) = filesystem.state.lock().tree.file(id) {
                    file.relocate(&extent, spilled);
                }
            }
            Ok(has_data)
        })
        .await
    }
}
