//! Runs a `write`. Its bytes are borrowed from the kernel's request, and are copied only if the call has to wait.

use std::task::Poll;

use fuser::{ReplyWrite, WriteFlags};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::call::Call;
use super::dispatch::{Dispatcher, Patience};
use super::replies;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenMode};
use crate::state::node::NodeId;

/// The smallest page size of Linux.
const PAGE_BYTES: u64 = 4096;

#[derive(Clone, Copy)]
pub(super) struct WriteRequest {
    pub(super) id: NodeId,
    pub(super) handle: HandleId,
    pub(super) mode: OpenMode,
    pub(super) offset: u64,
    pub(super) flags: WriteFlags,
}

impl WriteRequest {
    const fn is_from_mapping(self) -> bool {
        self.flags.contains(WriteFlags::FUSE_WRITE_CACHE)
    }

    /// `None` means the end. The kernel appends at the size that it knows, which another client may have changed.
    fn position(self) -> Option<u64> {
        (!self.mode.appends || self.is_from_mapping()).then_some(self.offset)
    }

    async fn admit(self, filesystem: Filesystem, length: u64) -> Result<()> {
        // The kernel would drop the refused pages of a mapping.
        if !self.is_from_mapping() {
            filesystem.check_write(self.handle, self.position(), length).await?;
        }
        filesystem.wait_for_room(self.handle).await
    }

    /// Returns whether the kernel must drop its pages before it learns of the new size.
    fn apply(self, filesystem: &Filesystem, bytes: &[u8], is_direct: bool) -> Result<bool> {
        if self.flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            filesystem.drop_privileges(self.id)?;
        }
        // A cached write ends after its first page if the kernel has only a part of that page.
        let in_page = self.offset % PAGE_BYTES;
        let may_continue = !is_direct && in_page > 0 && in_page + bytes.len() as u64 == PAGE_BYTES;
        let offset = filesystem.write_part(self.handle, self.position(), bytes, may_continue)?;
        if !is_direct && offset != self.offset {
            drop(self.forget_pages(filesystem));
        }
        let mut state = filesystem.state.lock();
        let was_cached = std::mem::replace(&mut state.tree.file(self.id)?.growth.is_end_cached, !is_direct);
        Ok(is_direct && (was_cached || !self.mode.appends))
    }

    /// A cached write must not wait for this, because the kernel has locked its pages.
    fn forget_pages(self, filesystem: &Filesystem) -> BoxFuture<'static, ()> {
        filesystem.notify_kernel(move |kernel| kernel.forget_content(self.id))
    }
}

impl Dispatcher {
    /// Whether a handle bypasses the kernel's cache. The kernel splits a cached append at a page boundary, and keeps
    /// its bytes at an offset that another client may take.
    pub(super) fn is_direct(&self, opened: OpenMode) -> bool {
        opened.writes
            && opened.appends
            && !self.filesystem.options.exclusive
            && (!opened.reads || self.maps_direct_handles)
    }

    pub(super) fn run_write(&self, call: Call, write: WriteRequest, bytes: &[u8], reply: ReplyWrite) {
        let _runtime = self.runtime.enter();
        let reply = replies::written(reply, bytes.len() as u32);
        // `fcntl` may have changed the flags since.
        let opened = self.filesystem.state.lock().handles.file(write.handle);
        let is_direct = !write.is_from_mapping() && opened.is_ok_and(|open| self.is_direct(open.mode));
        let mut admission = write.admit(self.filesystem.clone(), bytes.len() as u64).boxed();
        let work = match self.poll_once(&mut admission) {
            Poll::Ready(admitted) => match admitted.and_then(|()| write.apply(&self.filesystem, bytes, is_direct)) {
                Ok(true) => write.forget_pages(&self.filesystem).map(Ok).boxed(),
                outcome => return call.finish(outcome.map(drop), reply),
            },
            Poll::Pending => {
                let filesystem = self.filesystem.clone();
                let bytes = bytes.to_vec();
                Box::pin(async move {
                    admission.await?;
                    if write.apply(&filesystem, &bytes, is_direct)? {
                        write.forget_pages(&filesystem).await;
                    }
                    Ok(())
                })
            }
        };
        self.wait(call, Patience::Write, work, Box::new(reply));
    }
}
