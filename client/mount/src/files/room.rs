//! Makes room for a write: streams finished chunks, and spills memory to the staging file (P10).

use std::sync::Arc;
use std::time::Duration;

use super::OpenFiles;
use crate::data::content::BLOCK_BYTES;
use crate::data::extent::{Data, Extent};
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::handles::HandleId;
use crate::state::node::NodeId;
use crate::tasks::run_blocking;

/// How often a write looks for room while all memory belongs to publications.
const ROOM_POLL_PERIOD: Duration = Duration::from_millis(20);
/// How many blocks of a long sequential write are spilled at once. Its chunks in flight must outlast that step, or else
/// the servers are idle.
const SPILL_STEP_BLOCKS: usize = 8;

impl OpenFiles {
    /// Waits until the file can take another write.
    pub(crate) async fn wait_for_room(self: &Arc<Self>, handle: HandleId) -> Result<()> {
        let id = self.context.writable_state()?.handles.file(handle)?.id;
        self.publisher.stream_finished_chunks(id).await?;
        while self.context.staging.is_memory_full() {
            let _spilling = self.spilling.lock().await;
            if self.context.state().queue.has_content() {
                self.context.drain().await?;
            }
            if !self.context.staging.is_memory_full() {
                break;
            }
            match self.spill().await {
                Ok(true) => {}
                Ok(false) => self.context.clock.sleep(ROOM_POLL_PERIOD).await,
                Err(_) if self.drop_local_copy() => {}
                Err(Error { errno: Errno::NOSPC, .. }) => Box::pin(self.publisher.free_staging_space(id)).await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Drops the largest local copy of a stored version. Returns whether there was one.
    fn drop_local_copy(&self) -> bool {
        let State { handles, tree, .. } = &mut *self.context.state();
        let base_of = |id| Some(Arc::clone(&tree.file(id).ok()?.content().base));
        let copied = handles.open_nodes().into_iter().filter_map(base_of).filter(|base| base.has_local_copy());
        copied.max_by_key(|base| base.size).and_then(|base| base.take_local_copy()).is_some()
    }

    /// The first blocks of local copies and of long sequential writes, or else all data that open files have in memory.
    fn extents_to_spill(&self) -> Result<Vec<(NodeId, Extent)>> {
        let State { handles, tree, .. } = &mut *self.context.working_state()?;
        let files = handles.open_nodes();
        let is_in_memory = |extent: &Extent| matches!(extent.data, Data::Memory(_));
        let mut extents = Vec::new();
        for &id in &files {
            let file = tree.file(id)?;
            file.content().base.with_local_copy(|copy| {
                let blocks = copy.extents_within(0..u64::MAX).filter(is_in_memory);
                extents.extend(blocks.take(SPILL_STEP_BLOCKS).map(|extent| (id, extent)));
            });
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
    async fn spill(self: &Arc<Self>) -> Result<bool> {
        let extents = self.extents_to_spill()?;
        let files = Arc::clone(self);
        let has_data = !extents.is_empty();
        run_blocking(move || {
            for (id, extent) in extents {
                let Data::Memory(block) = &extent.data else { continue };
                let bytes = block.to_bytes().slice(extent.skip as usize..).slice(..extent.length as usize);
                let spilled =
                    Data::Disk(Arc::new(files.servers.cache.with_room(|| files.context.staging.spill(&bytes))?));
                if let Ok(file) = files.context.state().tree.file(id) {
                    file.relocate(&extent, spilled);
                }
            }
            Ok(has_data)
        })
        .await
    }
}
