//! Reads files and symbolic links.

use bytes::Bytes;

use crate::attributes::LINK_BYTES_MAX;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenFile};
use crate::state::node::NodeId;

impl Filesystem {
    /// Returns `length` bytes, or fewer at the end of the file.
    pub async fn read(&self, handle: HandleId, offset: u64, length: u64) -> Result<Bytes> {
        let OpenFile { id, mode } = self.context.working_state()?.handles.file(handle)?;
        self.context.working_state()?.tree.file(id)?.check_not_fenced()?;
        // The kernel does not ask for the size before an appender's read, which bypasses its cache.
        if mode.appends && offset >= self.context.working_state()?.tree.file(id)?.content().size {
            Box::pin(self.attributes(id)).await?;
        }
        if offset == 0 && self.context.policy(id).trusts_cache() {
            self.names.prefetch_siblings(&mut self.context.state(), id).ok();
        }
        self.files.read_node(id, offset, length).await
    }

    pub async fn read_link(&self, id: NodeId) -> Result<Bytes> {
        let _in_use = self.publisher.begin_use(&mut self.context.state(), id);
        self.files.read_node(id, 0, LINK_BYTES_MAX).await
    }
}
