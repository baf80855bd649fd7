//! `open`, `close` and `fsync`: the points at which a shared mount meets the other clients.
//!
//! Invariant: a change of existing bytes is never published in the background, while the program may still be making
//! it. For files that only grow, see `publish/interim.rs`.

use std::sync::Arc;

use crate::delegation::request::Intent;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::in_use::FileInUse;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::handles::{HandleId, OpenFile, OpenMode};
use crate::state::lock_table::{Lock, LockKind};
use crate::state::node::{Link, NodeId};
use crate::state::write_state::WriteState;

const OUTDATED_IN_KERNEL: Error =
    Error::new(Errno::STALE, "the kernel has cached an earlier version or name of the file");

impl Filesystem {
    /// Opens a file.
    ///
    /// Fails with `ESTALE` if the caller's size, pages or name of the file are out of date. The caller must then look
    /// the name up and open it again, as the kernel does. A reply to `open` has no other way to correct the size, at
    /// which `O_APPEND` writes.
    pub async fn open(&self, id: NodeId, mode: OpenMode) -> Result<HandleId> {
        let is_uncached = {
            let mut state =
                if mode.writes || mode.truncates { self.state_to_change(id)? } else { self.working_state()? };
            state.tree.node(id)?.is_uncached
        };
        if mode.truncates {
            self.store_appends(id).await?;
        }
        if mode.writes {
            self.note_call_in_parent(id, Intent::Change).await;
        }
        self.check_cached_path_of_file(id).await?;
        if mode.writes || mode.truncates {
            self.check_lock_beside_file(id).await?;
        }
        // A writer asks for the content too. An inline file then stays complete, whatever becomes of its version.
        let checked = match self.revalidate(id, !mode.truncates).await {
            Err(error) if error.errno != Errno::STALE && !mode.reads => self.revalidate(id, false).await,
            checked => checked,
        };
        let policy = self.policy(id);
        if mode.writes && !mode.truncates && policy.trusts_cache() && !policy.queues_changes() {
            Box::pin(self.open_reader(id)).await.ok();
        }
        let _in_use = {
            let state = &mut *self.working_state()?;
            match checked {
                Ok(()) if !state.tree.file(id)?.is_stale_in_kernel => return self.add_handle(state, id, mode),
                Ok(()) | Err(Error { errno: Errno::STALE, .. })
                    if is_uncached && *state.tree.file(id)?.state() != WriteState::Abandoned =>
                {
                    self.begin_use(state, id)
                }
                Ok(()) => return Err(self.refuse_node_as_stale(state, id, OUTDATED_IN_KERNEL)),
                Err(error) if error.errno == Errno::STALE => return Err(self.refuse_node_as_stale(state, id, error)),
                Err(error) => return Err(error),
            }
        };
        // The kernel drops the pages of a truncated file by itself, and holds locks meanwhile.
        if !mode.truncates {
            self.refresh_kernel(id).await?;
        }
        let state = &mut *self.working_state()?;
        state.tree.file(id)?.is_stale_in_kernel &= !mode.truncates;
        self.add_handle(state, id, mode)
    }

    /// Checks that the node is still the file at its name, and updates it.
    pub(super) async fn revalidate(&self, id: NodeId, with_content: bool) -> Result<()> {
        if !self.confirm_policy(id).await?.trusts_cache() {
            self.note_call_in_parent(id, Intent::Read).await;
            // One page covers the other files of the directory too.
            let parent = self.working_state()?.tree.node(id)?.parent;
            Box::pin(self.probe_if_due(parent)).await?;
        }
        let entry = {
            let mut state = self.working_state()?;
            let policy = state.tree.policy(id);
            let node = state.tree.node(id)?;
            if policy.trusts_cache() || node.link == Link::Removed {
                return if node.link == Link::Detached { Err(Error::DISPLACED) } else { Ok(()) };
            }
            node.entry_name()
        };
        let base_of_file = || self.state.lock().tree.file(id).map(|file| Arc::clone(&file.content().base));
        let mut current = self.fetch_entry(entry.parent, &entry.name, with_content).await?;
        // A node ignores replies during its own publication, although they may have the changes of other clients.
        if current.id == Some(id) && current.digest != base_of_file()?.digest {
            let _turn = self.take_turn(Some(id)).await;
            current = Box::pin(self.fetch_entry(entry.parent, &entry.name, with_content)).await?;
        }
        let base = base_of_file()?;
        if current.id != Some(id) {
            return Err(Error::DISPLACED);
        }
        if base.reader().is_none() {
            base.set_reader(self.reader_of(&base, current.content));
        }
        Ok(())
    }

    /// Drops the kernel's pages and attributes of a file, if they are out of date.
    pub(super) async fn refresh_kernel(&self, id: NodeId) -> Result<()> {
        let stale =
            self.state.lock().tree.file(id).map(|it| it.is_stale_in_kernel.then_some(it.content().base.version))?;
        if let Some(version) = stale {
            self.kernel().forget_content(id).await;
            let mut state = self.state.lock();
            let file = state.tree.file(id)?;
            file.is_stale_in_kernel &= file.content().base.version != version;
        }
        Ok(())
    }

    pub(super) fn add_handle(&self, state: &mut State, id: NodeId, mode: OpenMode) -> Result<HandleId> {
        if mode.truncates {
            self.truncate(state, id, 0)?;
            state.tree.file(id)?.mark_truncated_by_open();
        }
        let file = state.tree.file(id)?;
        file.users += 1;
        file.overwriters += u32::from(mode.overwrites());
        state.tree.hold(id);
        let handle = state.handles.next_id();
        state.handles.files.insert(handle, OpenFile { id, mode });
        Ok(handle)
    }

    /// One descriptor of `handle` is closed. Publishes the file, and releases the `fcntl` locks of `lock_owner`.
    ///
    /// For `echo x > f`, a shell opens the file, duplicates the descriptor and closes the first one before it writes.
    /// `has_other_descriptors` detects that, so that other clients do not see an empty file.
    pub async fn flush(
        &self,
        handle: HandleId,
        lock_owner: u64,
        has_other_descriptors: impl FnOnce() -> bool,
    ) -> Result<()> {
        let OpenFile { id, mode } = self.working_state()?.handles.file(handle)?;
        let is_only_truncated = self
            .working_state()?
            .tree
            .file(id)
            .map(|file| file.content().is_only_truncated() && file.stored.exists())?;
        let publishes = (mode.writes || mode.truncates) && !(is_only_truncated && has_other_descriptors());
        let unlock = Lock::whole_file(handle, lock_owner, false, LockKind::Unlock);
        if self.holds_lock(id, &unlock) {
            return self.spawn(|filesystem| filesystem.publish_and_unlock(id, publishes, unlock)).await;
        }
        if publishes { self.publish_on_close(id).await } else { Ok(()) }
    }

    async fn publish_and_unlock(self, id: NodeId, publishes: bool, unlock: Lock) -> Result<()> {
        let published = if publishes { self.publish_on_close(id).await } else { Ok(()) };
        published.and(self.set_lock(id, unlock).await)
    }

    /// Publishes the file, and returns when it is durable.
    pub async fn fsync(&self, handle: HandleId) -> Result<()> {
        let id = {
            let mut state = self.working_state()?;
            let id = state.handles.file(handle)?.id;
            state.tree.file(id)?.allow_retry();
            id
        };
        self.save(id).await?;
        // After a merge, the program reads the changes of the other clients too.
        self.refresh_kernel(id).await
    }

    /// The last descriptor and the last mapping of `handle` are gone. Publishes what was written through a mapping, and
    /// releases the locks that were taken through the handle. No program waits for this.
    pub fn release(&self, handle: HandleId) {
        let Some(OpenFile { id, mode }) = self.state.lock().handles.files.remove(&handle) else { return };
        let in_use = FileInUse { filesystem: self.clone(), id };
        let locked = self.locks_of(id, handle);
        let publishes = {
            let state = &mut *self.state.lock();
            let Ok(node) = state.tree.node(id) else { return };
            let needs_saving = node.needs_saving();
            let Ok(file) = node.file() else { return };
            file.overwriters -= u32::from(mode.overwrites());
            let is_tried = matches!(file.state(), WriteState::Submitted | WriteState::Failed(_));
            needs_saving && !is_tried && (mode.writes || mode.truncates || file.users == 1)
        };
        let mut state = self.state.lock();
        let is_queued = publishes && state.tree.policy(id).queues_changes();
        if is_queued {
            self.submit(&mut state, id);
        }
        drop(state);
        if locked.is_some() || (publishes && !is_queued) {
            drop(self.spawn(|filesystem| async move {
                let _in_use = in_use;
                let published =
                    if publishes { filesystem.save_unreported(id, Occasion::Requested).await } else { Ok(()) };
                let Some(number) = locked else { return published };
                published.and(filesystem.release_locks_of(id, number, handle).await)
            }));
        }
    }
}
