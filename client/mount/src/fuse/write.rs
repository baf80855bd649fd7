//! Runs a `write`. Its bytes are borrowed from the kernel's request, and are copied only if the call has to wait.

use std::task::Poll;

use fuser::{ReplyWrite, WriteFlags};
use futures::FutureExt;

use super::call::Call;
use super::dispatch::{Dispatcher, Patience};
use super::replies;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenMode};
use crate::state::node::NodeId;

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

    fn apply(self, filesystem: &Filesystem, bytes: &[u8]) -> Result<()> {
        if self.flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            filesystem.drop_privileges(self.id)?;
        }
        if filesystem.write(self.handle, self.position(), bytes)? != self.offset {
            drop(filesystem.notify_kernel(move |kernel| kernel.forget_content(self.id)));
        }
        Ok(())
    }
}

impl Dispatcher {
    pub(super) fn run_write(&self, call: Call, write: WriteRequest, bytes: &[u8], reply: ReplyWrite) {
        let reply = replies::written(reply, bytes.len() as u32);
        let mut admission = write.admit(self.filesystem.clone(), bytes.len() as u64).boxed();
        match self.poll_once(&mut admission) {
            Poll::Ready(admitted) => self.run_at_once(call, |it| admitted.and_then(|()| write.apply(it, bytes)), reply),
            Poll::Pending => {
                let filesystem = self.filesystem.clone();
                let bytes = bytes.to_vec();
                let work = async move {
                    admission.await?;
                    write.apply(&filesystem, &bytes)
                };
                self.wait(call, Patience::Write, work.boxed(), Box::new(reply));
            }
        }
    }
}
