//! Makes the kernel repeat a call whose cached name is out of date.
//!
//! After `ESTALE`, the kernel looks the name up and repeats the call, but only once. Nothing identifies the repetition:
//! all callers outside the mount's PID namespace have the thread id 0. Instead, the name stays uncached for a while.
//!
//! Invariant: a call on an uncached node is never refused as stale. The caller's own lookup has returned that node, so
//! the node was current at some time during the system call.

use std::time::Duration;

use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::node::{EntryName, NodeId};

/// Far longer than the kernel takes to repeat a call.
const UNCACHED_PERIOD: Duration = Duration::from_secs(5);

impl Filesystem {
    /// The error for a call that the kernel should repeat with a fresh lookup of `entry`.
    pub(crate) fn refuse_as_stale(&self, state: &mut State, entry: EntryName, cause: Error) -> Error {
        self.mark_contended(state, entry);
        cause.with_errno(Errno::STALE)
    }

    /// Like [`Filesystem::refuse_as_stale`], for a node. A call does not say which of the node's names led to it.
    pub(super) fn refuse_node_as_stale(&self, state: &mut State, id: NodeId, cause: Error) -> Error {
        let node = match state.tree.node(id) {
            Ok(node) => node,
            Err(error) => return error,
        };
        let entry = node.entry_name();
        if let Some(former) = node.former_name.clone() {
            self.mark_contended(state, *former);
        }
        self.refuse_as_stale(state, entry, cause)
    }

    /// Like [`Filesystem::revalidate`], but makes the kernel repeat the call if the name is out of date.
    pub(super) async fn require_current_name(&self, id: NodeId) -> Result<()> {
        self.revalidate(id, false).await.map_err(|error| match error.errno {
            Errno::STALE => self.refuse_node_as_stale(&mut self.state.lock(), id, error),
            _ => error,
        })
    }

    /// Call this before a change that follows its file. For a closed file, the program means the file that has the
    /// name now, which may not be the one that the kernel has cached.
    pub(super) async fn check_cached_name(&self, id: NodeId) -> Result<()> {
        let is_cached = {
            let mut state = self.working_state()?;
            let is_shared = !state.tree.is_leased();
            let node = state.tree.node(id)?;
            is_shared && !node.is_uncached && node.file().is_ok_and(|file| file.users == 0)
        };
        if is_cached && self.in_place() { self.require_current_name(id).await } else { Ok(()) }
    }

    pub(super) fn mark_contended(&self, state: &mut State, entry: EntryName) {
        state.contended.insert(entry, self.now() + UNCACHED_PERIOD);
    }
}

impl State {
    pub(super) fn is_contended(&self, parent: NodeId, name: &str) -> bool {
        !self.contended.is_empty() && self.contended.contains_key(&EntryName::new(parent, name))
    }
}
