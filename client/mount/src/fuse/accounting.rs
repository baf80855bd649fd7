//! Begins each call, and charges it to a Unix user.
//!
//! The kernel sends the caller's file system id. It follows the effective id, so Samba's calls count for its clients.

use fuser::{INodeNo, ReplyData, Request};
use proto::load::Amounts;

use super::call::Call;
use super::dispatch::{Dispatcher, Patience};
use super::replies;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::handles::HandleId;

impl Dispatcher {
    pub(super) fn begin(&self, request: &Request, operation: &'static str, node: INodeNo) -> Call {
        if let Some(uid) = request.uid() {
            self.filesystem.unix_users.count_call(uid);
        }
        self.begin_uncounted(request, operation, node)
    }

    /// For the calls that the kernel may make by itself. Reads and writes are counted by their handle.
    pub(super) fn begin_uncounted(&self, request: &Request, operation: &'static str, node: INodeNo) -> Call {
        Call::begin(&self.filesystem, &self.call_log, request, operation, node)
    }

    /// Like `reply`, but first records the caller `uid` as the opener of the new handle.
    pub(super) fn with_opener<T, R: FnOnce(Result<T>)>(
        &self,
        uid: Option<u32>,
        handle_of: fn(&T) -> HandleId,
        reply: R,
    ) -> impl FnOnce(Result<T>) + use<T, R> {
        let filesystem = self.filesystem.clone();
        move |outcome: Result<T>| {
            if let Some((opened, uid)) = outcome.as_ref().ok().zip(uid) {
                filesystem.unix_users.record_open(handle_of(opened), uid);
            }
            reply(outcome);
        }
    }

    pub(super) fn run_read(&self, call: Call, handle: HandleId, offset: u64, length: u64, reply: ReplyData) {
        let work = |it: Filesystem| async move {
            let outcome = it.read(handle, offset, length).await;
            let read_bytes = outcome.as_ref().map_or(0, |bytes| bytes.len() as u64);
            it.unix_users.count_transfer(handle, Amounts { read_bytes, ..Amounts::REQUEST });
            outcome
        };
        self.run(call, Patience::Read, work, replies::data(reply));
    }
}
