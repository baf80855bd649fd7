//! Runs a `read`, unless it is speculative and the mount declines it.

use fuser::{LockOwner, OpenFlags, ReplyData};
use rustix::fs::OFlags;

use super::call::Call;
use super::dispatch::Dispatcher;
use crate::state::handles::HandleId;

pub(super) struct ReadRequest {
    pub(super) handle: HandleId,
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) flags: OpenFlags,
    pub(super) owner: Option<LockOwner>,
}

impl ReadRequest {
    /// The program sees the error of such a read. Only these have an owner, which also reveals a loop device: it
    /// bypasses the cache without `O_DIRECT`.
    fn bypasses_cache(&self) -> bool {
        self.owner.is_some() || self.flags.0.cast_unsigned() & OFlags::DIRECT.bits() != 0
    }
}

impl Dispatcher {
    pub(super) fn run_or_decline_read(&self, call: Call, read: &ReadRequest, reply: ReplyData) {
        let _runtime = self.runtime.enter();
        let range = read.offset..read.offset.saturating_add(read.length);
        if !read.bypasses_cache() && self.filesystem.declines_read(read.handle, range, call.thread) {
            call.finish_as_declined();
            return reply.error(fuser::Errno::EAGAIN);
        }
        self.run_read(call, read.handle, read.offset, read.length, reply);
    }
}
