//! Reads files and symbolic links.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::append::Placement;
use crate::attributes::LINK_BYTES_MAX;
use crate::data::content::View;
use crate::error::{Errno, Result};
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenFile};
use crate::state::node::{Location, NodeId};

impl Filesystem {
    /// Returns `length` bytes, or fewer at the end of the file.
    pub async fn read(&self, handle: HandleId, offset: u64, length: u64) -> Result<Bytes> {
        let OpenFile { id, mode } = self.working_state()?.handles.file(handle)?;
        self.working_state()?.tree.file(id)?.check_not_fenced()?;
        // The kernel does not ask for the size before an appender's read, which bypasses its cache.
        if mode.appends && offset >= self.working_state()?.tree.file(id)?.content().size {
            Box::pin(self.attributes(id)).await?;
        }
        if offset == 0 && self.policy(id).trusts_cache() {
            self.prefetch_siblings(&mut self.state.lock(), id).ok();
        }
        self.read_node(id, offset, length).await
    }

    pub async fn read_link(&self, id: NodeId) -> Result<Bytes> {
        let _in_use = self.begin_use(&mut self.state.lock(), id);
        self.read_node(id, 0, LINK_BYTES_MAX).await
    }

    /// A view of `range`, once its bytes have their final offsets.
    async fn view_placed(&self, id: NodeId, range: Range<u64>) -> Result<(View, Location)> {
        let mut placement = Placement::default();
        loop {
            {
                let state = &mut *self.working_state()?;
                if !placement.is_needed(state, id, range.end)? {
                    let file = state.tree.file(id)?;
                    file.growth.is_end_cached |= range.end > file.content().size;
                    return Ok((file.content().view(range), state.tree.location(id)?));
                }
            }
            self.place_appends(id, &mut placement).await?;
        }
    }

    async fn read_node(&self, id: NodeId, offset: u64, length: u64) -> Result<Bytes> {
        let mut may_drain = true;
        loop {
            let (view, location) = self.view_placed(id, offset..offset.saturating_add(length)).await?;
            let base = Arc::clone(&view.base);
            let error = match self.read_view(view, &location).await {
                Ok(bytes) => {
                    self.state.lock().counts.read_bytes += bytes.len() as u64;
                    return Ok(bytes);
                }
                Err(error) => error,
            };
            // A publication of this mount may have replaced the base or ended a draft. Wait until it is recorded.
            drop(self.take_turn(Some(id)).await);
            // A user who may not read the whole bucket finds a file only once its queued move is sent.
            let may_have_moved = error.errno == Errno::STALE && self.policy(id).queues_changes();
            let has_drained = may_have_moved && std::mem::take(&mut may_drain) && self.drain().await.is_ok();
            if !has_drained && Arc::ptr_eq(&base, &self.working_state()?.tree.file(id)?.content().base) {
                return Err(error);
            }
        }
    }
}
