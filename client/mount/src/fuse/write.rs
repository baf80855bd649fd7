//! Runs a `write`. Its bytes are borrowed from the kernel's request, and are copied only if the call has to wait.

use std::task::Poll;

use fuser::{ReplyWrite, WriteFlags};
use proto::load::Amounts;

use super::call::Call;
use super::dispatch::{Dispatcher, Patience};
use super::replies;
use crate::calls::write::{WriteRequest, WriteRoute};
use crate::state::handles::{HandleId, OpenMode};

impl Dispatcher {
    /// Whether a handle bypasses the kernel's cache. The kernel splits a cached append at a page boundary, and keeps
    /// its bytes at an offset that another client may take.
    pub(super) fn is_direct(&self, opened: OpenMode) -> bool {
        opened.writes
            && opened.appends
            && !self.filesystem.context.options.exclusive
            && (!opened.reads || self.maps_direct_handles)
    }

    pub(super) fn route_of_write(&self, handle: HandleId, flags: WriteFlags) -> WriteRoute {
        if flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
            return WriteRoute::Mapped;
        }
        let opened = self.filesystem.context.state().handles.file(handle);
        if opened.is_ok_and(|open| self.is_direct(open.mode)) { WriteRoute::Direct } else { WriteRoute::Cached }
    }

    pub(super) fn run_write(&self, call: Call, write: WriteRequest, bytes: &[u8], reply: ReplyWrite) {
        let _runtime = self.runtime.enter();
        let amounts = Amounts { written_bytes: bytes.len() as u64, ..Amounts::REQUEST };
        self.filesystem.unix_users.count_transfer(write.handle, amounts);
        let reply = replies::written(reply, bytes.len() as u32);
        let mut admission = self.filesystem.admit_write(write, bytes.len() as u64);
        let work = match self.poll_once(&mut admission) {
            Poll::Ready(admitted) => match admitted.and_then(|()| self.filesystem.apply_write(write, bytes)) {
                Ok(Some(rest)) => rest,
                outcome => return call.finish(outcome.map(drop), reply),
            },
            Poll::Pending => {
                let filesystem = self.filesystem.clone();
                let bytes = bytes.to_vec();
                Box::pin(async move {
                    admission.await?;
                    let Some(rest) = filesystem.apply_write(write, &bytes)? else { return Ok(()) };
                    rest.await
                })
            }
        };
        self.wait(call, Patience::Write, work, Box::new(reply));
    }
}
