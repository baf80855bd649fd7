//! Reads files and symbolic links.

use std::sync::Arc;

use bytes::Bytes;

use crate::attributes::LINK_BYTES_MAX;
use crate::error::{Errno, Result};
use crate::filesystem::Filesystem;
use crate::state::handles::HandleId;
use crate::state::node::NodeId;

impl Filesystem {
    /// Returns `length` bytes, or fewer at the end of the file.
    pub async fn read(&self, handle: HandleId, offset: u64, length: u64) -> Result<Bytes> {
        let id = self.working_state()?.handles.file(handle)?.id;
        if offset == 0 && self.policy(id).trusts_cache() {
            self.prefetch_siblings(&mut self.state.lock(), id).ok();
        }
        self.read_node(id, offset, length).await
    }

    pub async fn read_link(&self, id: NodeId) -> Result<Bytes> {
        let _in_use = self.begin_use(&mut self.state.lock(), id);
        self.read_node(id, 0, LINK_BYTES_MAX).await
    }

    async fn read_node(&self, id: NodeId, offset: u64, length: u64) -> Result<Bytes> {
        let mut may_drain = true;
        loop {
            let (view, location) = {
                let tree = &mut self.working_state()?.tree;
                (tree.file(id)?.content().view(offset..offset.saturating_add(length)), tree.location(id)?)
            };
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
