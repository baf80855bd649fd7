//! Runs a `readdirplus`, which fills its reply while it runs.

use std::sync::Arc;
use std::time::Duration;

use fuser::ReplyDirectoryPlus;
use parking_lot::Mutex;

use super::call::Call;
use super::convert::{self, errno};
use super::dispatch::{Dispatcher, Patience};
use super::replies::GENERATION;
use crate::attributes::Attributes;
use crate::filesystem::Filesystem;
use crate::state::handles::HandleId;
use crate::state::node::NodeId;

/// A listing begins with `.` and `..`.
const DOT_ENTRIES: u64 = 2;

impl Dispatcher {
    pub(super) fn run_listing(&self, call: Call, id: NodeId, handle: HandleId, offset: u64, reply: ReplyDirectoryPlus) {
        let reply = Arc::new(Mutex::new(Some(reply)));
        let shared = Arc::clone(&reply);
        let work = |it: Filesystem| async move {
            let add = |next: u64, name: &str, entry: fuser::FileAttr, attributes_ttl: Duration, name_ttl: Duration| {
                let mut reply = shared.lock();
                reply.as_mut().is_some_and(|it| {
                    !it.add_with_ttls(entry.ino, next, name, &attributes_ttl, &name_ttl, &entry, GENERATION)
                })
            };
            let parent = it.context.state().tree.node(id)?.parent.0;
            for (next, name, number) in
                [(1, ".", id.0), (DOT_ENTRIES, "..", parent)].into_iter().skip(offset.min(2) as usize)
            {
                add(next, name, convert::placeholder(number), Duration::ZERO, Duration::ZERO);
            }
            let add_entry = |next, name: &str, id, attributes: &Attributes| {
                let (entry, valid_for) = convert::entry(id, attributes);
                add(next + DOT_ENTRIES, name, entry, valid_for, attributes.valid_for)
            };
            it.read_directory(handle, offset.saturating_sub(DOT_ENTRIES), add_entry).await
        };
        self.run(call, Patience::Read, work, move |outcome| match (reply.lock().take(), outcome) {
            (Some(reply), Ok(())) => reply.ok(),
            (Some(reply), Err(error)) => reply.error(errno(error)),
            (None, _) => {}
        });
    }
}
