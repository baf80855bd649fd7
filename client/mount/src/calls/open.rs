//! `open`, `close` and `fsync`: the points at which a shared mount meets the other clients.
//!
//! Invariant: a change of existing bytes is never published in the background, while the program may still be making
//! it. For files that only grow, see `publish/interim.rs`.

use crate::delegation::request::Intent;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::locks::held::{Lock, LockKind};
use crate::publish::save::Occasion;
use crate::state::handles::{HandleId, OpenFile, OpenMode};
use crate::state::node::NodeId;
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
        self.open_in_thread(id, mode, 0).await
    }

    /// Like [`Filesystem::open`]. If `thread` repeats a refused call without a lookup, it means the node, not a name.
    pub(crate) async fn open_in_thread(&self, id: NodeId, mode: OpenMode, thread: u32) -> Result<HandleId> {
        let is_repeated = self.names.take_refused_open(thread, id);
        let accepts_stale = {
            let mut state = if mode.writes || mode.truncates {
                self.context.state_to_change(id)?
            } else {
                self.context.working_state()?
            };
            state.tree.node(id)?.is_uncached || is_repeated
        };
        if mode.truncates {
            self.publisher.store_appends(id).await?;
        }
        if mode.writes {
            self.delegator.note_call_in_parent(id, Intent::Change).await;
        }
        if mode.writes || mode.truncates {
            self.locks.check_beside_file(id).await?;
            self.locks.check_session(self.session).await?;
        } else {
            self.publisher.check_copyable(id)?;
        }
        // A writer asks for the content too. An inline file then stays complete, whatever becomes of its version.
        let with_content = !mode.truncates;
        let fetched = self.names.check_cached_path_of_file(id, with_content).await?;
        let checked = match self.names.revalidate(id, with_content, fetched).await {
            Err(error) if error.errno != Errno::STALE && !mode.reads => self.names.revalidate(id, false, None).await,
            checked => checked,
        };
        let policy = self.context.policy(id);
        if mode.writes && !mode.truncates && policy.trusts_cache() && !policy.queues_changes() {
            Box::pin(self.servers.open_reader(id)).await.ok();
        }
        let _in_use = {
            let state = &mut *self.context.working_state()?;
            match checked {
                Ok(()) if !state.tree.file(id)?.is_stale_in_kernel => {
                    return self.files.add_handle(state, OpenFile { id, mode, session: self.session });
                }
                Ok(()) | Err(Error { errno: Errno::STALE, .. })
                    if accepts_stale && *state.tree.file(id)?.state() != WriteState::Abandoned =>
                {
                    self.publisher.begin_use(state, id)
                }
                Ok(()) | Err(Error { errno: Errno::STALE, .. }) => {
                    self.names.record_refused_open(thread, id);
                    let cause = checked.err().unwrap_or(OUTDATED_IN_KERNEL);
                    return Err(self.names.refuse_node_as_stale(state, id, cause));
                }
                Err(error) => return Err(error),
            }
        };
        // The kernel drops the pages of a truncated file by itself, and holds locks meanwhile.
        if !mode.truncates {
            self.context.refresh_kernel(id).await?;
        }
        let state = &mut *self.context.working_state()?;
        state.tree.file(id)?.is_stale_in_kernel &= !mode.truncates;
        self.files.add_handle(state, OpenFile { id, mode, session: self.session })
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
        let OpenFile { id, mode, .. } = self.context.working_state()?.handles.file(handle)?;
        let is_only_truncated = self
            .context
            .working_state()?
            .tree
            .file(id)
            .map(|file| file.content().is_only_truncated() && file.stored.exists())?;
        let publishes = (mode.writes || mode.truncates) && !(is_only_truncated && has_other_descriptors());
        let unlock = Lock::whole_file(handle, lock_owner, false, LockKind::Unlock);
        if self.locks.is_released_by(id, &unlock) {
            return self
                .context
                .tasks
                .spawn(self, |filesystem| filesystem.publish_and_unlock(id, publishes, unlock))
                .await;
        }
        if publishes { self.publisher.save(id, Occasion::Close).await } else { Ok(()) }
    }

    async fn publish_and_unlock(self, id: NodeId, publishes: bool, unlock: Lock) -> Result<()> {
        let published = if publishes { self.publisher.save(id, Occasion::Close).await } else { Ok(()) };
        published.and(self.set_lock(id, unlock).await)
    }

    /// Publishes the file, and returns when it is durable.
    pub async fn fsync(&self, handle: HandleId) -> Result<()> {
        let id = {
            let mut state = self.context.working_state()?;
            let id = state.handles.file(handle)?.id;
            state.tree.file(id)?.allow_retry();
            id
        };
        self.publisher.save(id, Occasion::Sync).await?;
        // After a merge, the program reads the changes of the other clients too.
        self.context.refresh_kernel(id).await
    }

    /// The last descriptor and the last mapping of `handle` are gone. Publishes what was written through a mapping, and
    /// releases the locks that were taken through the handle. No program waits for this.
    pub fn release(&self, handle: HandleId) {
        let Some(OpenFile { id, mode, .. }) = self.context.state().handles.remove_file(handle) else { return };
        let in_use = self.publisher.take_over_use(id);
        self.release_declined_pages(id);
        let locked = self.locks.of_handle(id, handle);
        let publishes = {
            let state = &mut *self.context.state();
            let Ok(node) = state.tree.node(id) else { return };
            let needs_saving = node.needs_saving();
            let Ok(file) = node.file() else { return };
            file.overwriters -= u32::from(mode.overwrites());
            let is_tried = matches!(file.state(), WriteState::Submitted | WriteState::Failed(_));
            needs_saving && !is_tried && (mode.writes || mode.truncates || file.users == 1)
        };
        let mut state = self.context.state();
        let is_queued = publishes && state.tree.policy(id).queues_changes() && !state.must_send_before_submission(id);
        if is_queued {
            self.publisher.submit(&mut state, id, Occasion::Implied);
        }
        drop(state);
        if locked.is_some() || (publishes && !is_queued) {
            drop(self.context.tasks.spawn(self, |filesystem| async move {
                let _in_use = in_use;
                let published = if publishes { filesystem.publisher.save(id, Occasion::Implied).await } else { Ok(()) };
                let Some(locks) = locked else { return published };
                published.and(filesystem.release_locks_of(id, locks, handle).await)
            }));
        }
    }
}
