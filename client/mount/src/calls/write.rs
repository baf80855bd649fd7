//! `fallocate`, and a `write` as the kernel sends it: its admission, its effect, and the work before the reply.

use std::ops::Range;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};

use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::handles::HandleId;

/// The smallest page size of Linux.
const PAGE_BYTES: u64 = 4096;

/// The mode of `fallocate`.
#[derive(Clone, Copy, Debug)]
pub struct Allocation {
    /// The range becomes a hole.
    pub zeroes: bool,
    /// The file grows to the end of the range.
    pub extends: bool,
}

/// How the bytes of a write have reached the mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRoute {
    /// Through the kernel's pages, during the system call.
    Cached,
    /// Past the kernel's pages.
    Direct,
    /// From the pages of a shared mapping, after the program has changed them.
    Mapped,
}

/// The arguments of a write, without its bytes.
#[derive(Clone, Copy, Debug)]
pub struct WriteRequest {
    pub handle: HandleId,
    pub route: WriteRoute,
    pub offset: u64,
    /// The descriptor has `O_APPEND` now. `fcntl` may have changed that since `open`.
    pub appends: bool,
    /// The descriptor or the call has a flag such as `O_DSYNC` or `RWF_SYNC`.
    pub is_synchronous: bool,
    pub drops_privileges: bool,
}

impl WriteRequest {
    /// `None` means the end. The kernel appends at the size that it knows, which another client may have changed.
    fn position(self) -> Option<u64> {
        (!self.appends || self.route == WriteRoute::Mapped).then_some(self.offset)
    }
}

impl Filesystem {
    /// `fallocate`. No space is reserved.
    pub async fn allocate(&self, handle: HandleId, range: Range<u64>, mode: Allocation) -> Result<()> {
        let id = self.context.writable_state()?.handles.file(handle)?.id;
        if mode.zeroes || mode.extends {
            self.publisher.store_appends(id).await?;
        }
        if mode.extends {
            self.files.check_extension(id, range.end).await?;
        }
        let state = &mut *self.context.state_to_change(id)?;
        state.tree.file(id)?.check_not_fenced()?;
        let size = state.tree.file(id)?.content().size;
        if mode.extends && range.end > size {
            self.files.truncate(state, id, range.end, self.session)?;
        }
        let zeroed = range.start..range.end.min(size);
        if mode.zeroes && !zeroed.is_empty() {
            let time = self.context.next_time();
            let node = state.tree.node(id)?;
            node.properties.touch(time);
            self.locks.record_reliance(node, self.session);
            let file = node.file()?;
            file.record_writer(handle.0);
            file.zero(zeroed);
        }
        Ok(())
    }

    /// Waits until the file can take a write of `length` bytes. Call this before [`Filesystem::apply_write`].
    pub fn admit_write(&self, write: WriteRequest, length: u64) -> BoxFuture<'static, Result<()>> {
        let filesystem = self.clone();
        Box::pin(async move {
            filesystem.context.closed_removals.wait_until_reported().await;
            // The kernel would drop the refused pages of a mapping.
            if write.route != WriteRoute::Mapped {
                filesystem.files.check_write(write.handle, write.position(), length).await?;
            }
            filesystem.files.wait_for_room(write.handle).await
        })
    }

    /// Stages the bytes. Returns the work that the reply must wait for, if there is any.
    pub fn apply_write(&self, write: WriteRequest, bytes: &[u8]) -> Result<Option<BoxFuture<'static, Result<()>>>> {
        let id = self.context.writable_state()?.handles.file(write.handle)?.id;
        let is_direct = write.route == WriteRoute::Direct;
        if write.drops_privileges {
            self.files.drop_privileges(id)?;
        }
        // A cached write ends after its first page if the kernel has only a part of that page.
        let in_page = write.offset % PAGE_BYTES;
        let may_continue = !is_direct && in_page > 0 && in_page + bytes.len() as u64 == PAGE_BYTES;
        let offset = self.files.write(write.handle, write.position(), bytes, may_continue)?;
        // A cached write must not wait for this, because the kernel has locked its pages.
        if !is_direct && offset != write.offset {
            drop(self.context.kernel().forget_content(id));
        }
        let was_cached = std::mem::replace(&mut self.context.state().tree.file(id)?.growth.is_end_cached, !is_direct);
        // The kernel must drop its pages before it learns of the new size.
        let drops_pages = is_direct && (was_cached || !write.appends);
        let dropped = drops_pages.then(|| self.context.kernel().forget_content(id));
        // The kernel follows every other synchronous write with an `fsync`.
        if !(is_direct && write.is_synchronous) {
            return Ok(dropped.map(|dropped| dropped.map(Ok).boxed()));
        }
        let filesystem = self.clone();
        Ok(Some(Box::pin(async move {
            OptionFuture::from(dropped).await;
            filesystem.fsync(write.handle).await
        })))
    }
}
