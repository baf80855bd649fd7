//! Reads files and symbolic links.

use std::ops::Range;

use bytes::Bytes;

use crate::attributes::LINK_BYTES_MAX;
use crate::error::Result;
use crate::files::seek::Sought;
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenFile};
use crate::state::node::NodeId;
use crate::state::read_around::ALLOWANCE_BYTES_MIN;

impl Filesystem {
    /// Returns `length` bytes, or fewer at the end of the file.
    pub async fn read(&self, handle: HandleId, offset: u64, length: u64) -> Result<Bytes> {
        let OpenFile { id, mode, .. } = self.context.working_state()?.handles.file(handle)?;
        self.context.working_state()?.tree.file(id)?.check_not_fenced()?;
        // The kernel does not ask for the size before an appender's read, which bypasses its cache.
        if mode.appends && offset >= self.context.working_state()?.tree.file(id)?.content().size {
            Box::pin(self.attributes(id)).await?;
        }
        if offset == 0 && self.context.policy(id).trusts_cache() {
            self.names.prefetch_files(&mut self.context.state(), id).ok();
        }
        self.files.read_node(id, offset, length).await
    }

    /// Whether to fail a request that fills the kernel's cache, so that the kernel asks only for the page it needs.
    pub(crate) fn declines_read(&self, handle: HandleId, range: Range<u64>, thread: u32) -> bool {
        let mut state = self.context.state();
        let Ok(OpenFile { id, mode, .. }) = state.handles.file(handle) else { return false };
        let Ok(file) = state.tree.file(id) else { return false };
        let size = file.content().size;
        // An appender's handle may bypass the cache.
        if mode.appends || size <= ALLOWANCE_BYTES_MIN {
            return false;
        }
        let verdict = file.read_around.get_or_insert_default().judge(range, thread, size);
        drop(state);
        self.drop_pages(id, verdict.dropped);
        verdict.is_declined
    }

    /// Drops the empty pages that declined reads have left, if the handle that is being released is the last user.
    pub(super) fn release_declined_pages(&self, id: NodeId) {
        let mut state = self.context.state();
        let file = state.tree.file(id).ok().filter(|file| file.users == 1);
        let Some(read_around) = file.and_then(|file| file.read_around.as_mut()) else { return };
        let dropped = read_around.close();
        drop(state);
        self.drop_pages(id, dropped);
    }

    /// Does not wait, because the kernel first waits for the reads of these pages.
    fn drop_pages(&self, id: NodeId, ranges: Vec<Range<u64>>) {
        if !ranges.is_empty() {
            drop(self.context.kernel().forget_pages(id, ranges));
        }
    }

    /// `lseek` with `SEEK_DATA` or `SEEK_HOLE`.
    pub(crate) async fn seek(&self, handle: HandleId, offset: u64, sought: Sought) -> Result<u64> {
        let id = self.context.working_state()?.handles.file(handle)?.id;
        self.context.working_state()?.tree.file(id)?.check_not_fenced()?;
        // The kernel may hold pages that a program has changed through a mapping. It writes them before it drops them.
        let may_map = |(_, open): (HandleId, OpenFile)| open.id == id && open.mode.reads && open.mode.writes;
        let may_be_mapped = self.context.working_state()?.handles.files().any(may_map);
        if may_be_mapped {
            self.context.kernel().forget_content(id).await;
        }
        self.files.seek_node(id, offset, sought).await
    }

    pub async fn read_link(&self, id: NodeId) -> Result<Bytes> {
        let _in_use = self.publisher.begin_use(&mut self.context.state(), id);
        self.files.read_node(id, 0, LINK_BYTES_MAX).await
    }
}
