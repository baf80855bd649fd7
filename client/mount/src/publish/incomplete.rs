//! Remembers the files whose content was refused.
//!
//! Invariant (P15): such a file replaces no other until it is stored again. Programs save by writing a new file and
//! renaming it, and many overlook a failed `close`. The mount remembers every refusal while it runs. If the stored
//! version is only a fragment, the supernodes mark it too, so that every other client respects it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use super::Publisher;
use crate::data::base::Base;
use crate::error::{Error, Result};
use crate::state::State;
use crate::state::node::{Link, Location, NodeId};
use crate::state::refusals::{Refusal, insert_bounded};

/// For how long after a refused rename its file cannot be opened for reading.
const COPY_PERIOD: Duration = Duration::from_secs(5);

/// The request that marks a version as incomplete. It need not be polled.
pub(super) type Marking = BoxFuture<'static, Result<()>>;

impl Publisher {
    /// Records that the content that was to follow the version `stored` has not reached the file.
    pub(super) fn record_refusal(
        &self,
        at: &Location,
        stored: &Base,
        is_fragment: bool,
        error: &Error,
    ) -> Option<Marking> {
        if stored.version == 0 {
            return None;
        }
        // The kernel would repeat a call after `ESTALE`.
        let error = if error.is_outdated() { Error::INCOMPLETE } else { error.clone() };
        let refusal = Refusal { digest: stored.digest.clone(), is_fragment, error };
        insert_bounded(&mut self.incomplete.lock().refusals, at.number, refusal);
        (is_fragment && !stored.is_incomplete && self.servers.client.mounts().fences_writes()).then(|| {
            let mark = wire::SetAttributes {
                place: Some(at.place.clone()),
                number: at.number,
                incomplete_digest: stored.digest.clone(),
                ..Default::default()
            };
            let servers = Arc::clone(&self.servers);
            let time = self.context.next_time();
            self.context.tasks.start(async move { servers.change(time, Action::SetAttributes(mark)).await })
        })
    }

    /// Call this before a use of the file ends. After the last one, no program can repeat a refused write.
    pub(super) fn record_missing_write(&self, state: &mut State, id: NodeId) -> Option<()> {
        let node = state.tree.node(id).ok().filter(|node| node.link != Link::Removed)?;
        let file = node.file().ok().filter(|file| file.users == 1 && !file.has_unpublished_changes())?;
        let error = file.missing_write()?.error.clone();
        let stored = Arc::clone(&file.content().base);
        let is_fragment = stored.size == 0 || file.stored.own().is_some();
        self.record_refusal(&state.tree.location(id).ok()?, &stored, is_fragment, &error);
        Some(())
    }

    pub(super) fn forget_refusal(&self, number: u64) {
        let incomplete = &mut *self.incomplete.lock();
        incomplete.refusals.remove(&number);
        incomplete.unmoved.remove(&number);
    }

    /// Why the file must not replace another, as far as this mount knows.
    pub(crate) fn find_refusal(&self, state: &mut State, id: NodeId) -> Option<Error> {
        let node = state.tree.node(id).ok()?;
        let number = node.number;
        let file = node.file().ok()?;
        let incomplete = self.incomplete.lock();
        let earlier = incomplete.refusals.get(&number).filter(|it| it.digest == file.content().base.digest);
        file.missing_write().map(|it| &it.error).or(earlier.map(|it| &it.error)).cloned()
    }

    /// Whether this mount or the supernodes may refuse to let the file replace another.
    pub(crate) fn may_be_incomplete(&self, state: &mut State, id: NodeId) -> bool {
        self.find_refusal(state, id).is_some() || state.tree.file(id).is_ok_and(|file| file.is_marked_incomplete)
    }

    /// Call this after a rename of the file has failed with `error`. Python's `shutil.move` answers any error by
    /// copying the file over the destination, so a fragment must not be readable just then.
    pub(crate) fn record_failed_rename(&self, id: NodeId, error: &Error) -> Result<()> {
        let state = &mut *self.context.state();
        let is_refused = self.find_refusal(state, id).is_some();
        let node = state.tree.node(id)?;
        let has_failed = node.file()?.state().failure().is_some();
        let incomplete = &mut *self.incomplete.lock();
        let is_fragment = incomplete.refusals.get(&node.number).is_none_or(|it| it.is_fragment);
        if is_fragment && (is_refused || has_failed || *error == Error::INCOMPLETE) {
            insert_bounded(&mut incomplete.unmoved, node.number, self.context.now() + COPY_PERIOD);
        }
        Ok(())
    }

    /// Call this before the file is opened only for reading.
    pub(crate) fn check_copyable(&self, id: NodeId) -> Result<()> {
        if self.incomplete.lock().unmoved.is_empty() {
            return Ok(());
        }
        let number = self.context.working_state()?.tree.node(id)?.number;
        let unmoved = &mut self.incomplete.lock().unmoved;
        unmoved.retain(|_, until| self.context.now() < *until);
        if unmoved.contains_key(&number) { Err(Error::INCOMPLETE) } else { Ok(()) }
    }
}
