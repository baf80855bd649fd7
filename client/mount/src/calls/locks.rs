//! `fcntl` and `flock`.
//!
//! Invariant: a program that gets a lock sees everything that was written before the previous holder released it.

use std::time::Duration;

use common::retry::Schedule;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::oneshot;

use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::locks::FileLocks;
use crate::locks::grant::Acquisition;
use crate::locks::held::{HeldLocks, Lock, LockKind};
use crate::publish::save::Occasion;
use crate::state::handles::HandleId;
use crate::state::node::{Link, NodeId};

/// How often a waiting program asks whether another mount still has the lock.
const POLLS: Schedule =
    Schedule { first: Duration::from_millis(5), longest: Duration::from_millis(100), tries_max: u32::MAX };
/// The kernel reports the end of a `flock` lock only after `close` has returned. A request that does not wait still
/// waits this long for another mount, whose release may be in progress.
const FLOCK_GRACE: Duration = Duration::from_millis(100);
const RANGES_PER_FILE_MAX: usize = 10_000;
const OUTDATED: &str = "the file has changed under a read lock, which must be released first";

/// Why a lock was not granted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    ThisMount,
    OtherMount,
    /// A read lock of this mount pins a version that has been replaced.
    OutdatedReader,
}

impl Filesystem {
    /// A lock that excludes `request`. A lock of another mount covers the whole file, and has the process id 0.
    pub async fn test_lock(&self, id: NodeId, request: Lock) -> Result<Option<Lock>> {
        self.locks.find_conflict(id, request).await
    }

    /// Takes, changes or releases a lock. Fails with `EAGAIN` if somebody else holds a conflicting one.
    pub async fn set_lock(&self, id: NodeId, request: Lock) -> Result<()> {
        let begun = self.context.now();
        loop {
            match self.try_lock(id, request).await? {
                None => return Ok(()),
                Some(Holder::OtherMount) if request.is_flock && self.context.now().since(begun) < FLOCK_GRACE => {
                    self.context.clock.sleep(FLOCK_GRACE / 4).await;
                }
                Some(Holder::OtherMount) => {
                    return Err(Error::new(Errno::AGAIN, "another mount holds a lock or a lease"));
                }
                Some(Holder::OutdatedReader) => return Err(Error::new(Errno::AGAIN, OUTDATED)),
                Some(Holder::ThisMount) => return Err(Error::new(Errno::AGAIN, "a local program holds a lock")),
            }
        }
    }

    /// Like [`Filesystem::set_lock`], but waits for the lock.
    pub async fn wait_for_lock(&self, id: NodeId, request: Lock) -> Result<()> {
        let mut polls = POLLS.start();
        let unlock = Lock::whole_file(request.handle, request.owner, false, LockKind::Unlock);
        while let Some(holder) = self.while_progressing(self.try_lock(id, request)).await? {
            // As on Linux, a conversion gives up the old lock first. Two conversions would otherwise wait forever.
            if request.is_flock {
                self.try_lock(id, Lock { kind: LockKind::Unlock, ..request }).await?;
            } else if holder == Holder::OutdatedReader && self.locks.is_released_by(id, &unlock) {
                return Err(Error::new(Errno::DEADLK, OUTDATED));
            }
            loop {
                let wait = polls.next(&self.context.random, Duration::ZERO).unwrap_or(POLLS.longest);
                self.locks.wait_for_release(wait).await;
                if self.while_progressing(self.locks.find_conflict(id, request)).await?.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Fails if a change of the entry would rely on a lock that is lost.
    pub(super) async fn check_locks(&self, parent: NodeId, name: &str) -> Result<()> {
        self.locks.check_beside(parent, name).await?;
        self.locks.check_session(self.session).await
    }

    /// Sends a change of a name or of attributes, which relies on the locks of the caller.
    pub(super) async fn send_change(&self, time_nanos: i64, action: Action) -> Result<wire::Outcome> {
        let lock_epoch = self.locks.epoch_of(self.session);
        self.servers.commit(wire::Change { time_nanos, lock_epoch, action: Some(action) }).await
    }

    /// Releases the locks of a handle that is gone, after the writes that they have protected are stored.
    pub(super) async fn release_locks_of(&self, id: NodeId, locks: FileLocks, handle: HandleId) -> Result<()> {
        let has_writes = self.context.working_state()?.tree.node(id)?.has_unpublished_content();
        let saved = if has_writes { self.publisher.save(id, Occasion::Implied).await } else { Ok(()) };
        saved.and(locks.reduce(id, Some(handle)).await)
    }

    /// Runs one request in a task, so that the mount's lock follows the local ones even if the caller gives up.
    async fn try_lock(&self, id: NodeId, request: Lock) -> Result<Option<Holder>> {
        let locks = self.locks.of_file(id)?;
        let in_use = self.publisher.begin_use(&mut self.context.state(), id);
        let (sender, outcome) = oneshot::channel();
        drop(self.context.tasks.spawn(self, |filesystem| async move {
            let _in_use = in_use;
            let turn = locks.take_turn().await;
            let before = locks.held();
            let outcome = filesystem.prepare_lock(id, &locks, &before, request).await;
            let is_granted = outcome == Ok(None) && !sender.is_closed();
            if is_granted && request.kind != LockKind::Unlock {
                locks.add_holder(request.handle, filesystem.session);
            }
            let held = if is_granted || request.kind == LockKind::Unlock { before.with(&request) } else { before };
            let released = locks.set_held(id, held).await;
            drop(turn);
            drop(locks);
            sender.send(released.and(outcome)).map_err(|_| Error::new(Errno::INTR, "the caller stopped waiting"))
        }));
        outcome.await.unwrap_or(Err(Error::STOPPED))
    }

    /// Does what must precede a change from the locks `before`. Returns the holder of a conflicting lock.
    async fn prepare_lock(
        &self,
        id: NodeId,
        locks: &FileLocks,
        before: &HeldLocks,
        request: Lock,
    ) -> Result<Option<Holder>> {
        let context = &self.context;
        if before.conflict(&request).is_some() {
            return Ok(Some(Holder::ThisMount));
        }
        let is_weaker = before.is_weakened_by(&request);
        if is_weaker && context.working_state()?.tree.node(id)?.has_unpublished_content() {
            self.publisher.save(id, Occasion::Sync).await?;
        }
        // A program that has lost its lock may release it only step by step, as SQLite does.
        if request.kind == LockKind::Unlock
            || (is_weaker && context.working_state()?.tree.file(id)?.lost_lock.is_some())
        {
            return Ok(None);
        }
        if before.len() >= RANGES_PER_FILE_MAX {
            return Err(Error::new(Errno::NOLCK, "the file has too many locked ranges"));
        }
        Box::pin(locks.confirm()).await?;
        context.confirm_policy(id).await?;
        {
            let state = &mut *context.working_state()?;
            let node = state.tree.node(id)?;
            node.file()?.check_lockable()?;
            if node.link == Link::Removed || node.is_deleted || node.is_in_snapshot {
                return Ok(None);
            }
        }
        if let Some(mode) = locks.missing_grant(id, &request) {
            self.publisher.store_creations([id]).await?;
            context.drain().await?;
            match locks.acquire(id, mode).await? {
                Acquisition::Granted => Box::pin(locks.confirm()).await?,
                Acquisition::Refused => return Ok(Some(Holder::OtherMount)),
                Acquisition::Deleted => return locks.record_deletion(id).await.map(|()| None),
            }
            context.working_state()?.tree.file(id)?.check_lockable()?;
        }
        if request.kind == LockKind::Write && !locks.unpin_if_current(id).await? {
            return Ok(Some(Holder::OutdatedReader));
        }
        locks.validate(id).await?;
        context.refresh_kernel(id).await.map(|()| None)
    }
}
