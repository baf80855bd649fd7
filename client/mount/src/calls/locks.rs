//! `fcntl` and `flock` locks of a shared mount. An exclusive mount leaves them to the kernel.
//!
//! The mount holds one shared or exclusive lock on the whole file at the supernodes, and resolves byte ranges among its
//! own programs. Invariant: a program that gets a lock sees everything that was written before the previous holder
//! released it.
//!
//! A read lock below the lease of another mount excludes no writes. It *pins* the file to one version instead, and
//! becomes a write lock only if that version is still current.
//!
//! Where changes are queued, the mount keeps its lock after the last program has released it, until a recall.
//!
//! Byte ranges at the supernodes were rejected. Each lock call would cost a commit, and SQLite's WAL mode would seem to
//! work across machines although it needs shared memory.

use std::sync::Arc;
use std::time::Duration;

use common::retry::Schedule;
use futures::FutureExt;
use proto::error::ErrorCode;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{self as wire, LockMode};
use tokio::sync::{Mutex, oneshot};

use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::handles::HandleId;
use crate::state::lock_table::{HeldLocks, Lock, LockKind, LockTable};
use crate::state::node::{Link, NodeId};
use crate::state::tree::Tree;

/// How often a waiting program asks whether another mount still has the lock.
const POLLS: Schedule =
    Schedule { first: Duration::from_millis(5), longest: Duration::from_millis(100), tries_max: u32::MAX };
/// The kernel reports the end of a `flock` lock only after `close` has returned. A request that does not wait still
/// waits this long for another mount, whose release may be in progress.
const FLOCK_GRACE: Duration = Duration::from_millis(100);
/// Two mounts that hold a shared lock refuse each other's conversion to an exclusive one. If commits are slow, their
/// programs then release and retry in step. Each mount tries a random number of times, so that one outlasts the other.
const CONVERSION_TRIES_MAX: u64 = 4;
const RANGES_PER_FILE_MAX: usize = 10_000;
/// While this many files have locks, the mount keeps no further ones.
const KEPT_LOCKS_MAX: usize = 64;
const OUTDATED: &str = "the file has changed under a read lock, which must be released first";

/// Why a lock was not granted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    ThisMount,
    OtherMount,
    /// A read lock of this mount pins a version that has been replaced.
    OutdatedReader,
}

/// The supernodes' answer to a request for a lock.
pub(super) enum Acquisition {
    Granted,
    Refused,
    Deleted,
}

impl Filesystem {
    /// A lock that excludes `request`. A lock of another mount covers the whole file, and has the process id 0.
    pub async fn test_lock(&self, id: NodeId, request: Lock) -> Result<Option<Lock>> {
        let number = self.lock_number(id)?;
        let is_alone = self.confirm_policy(id).await?.queues_changes();
        let place = {
            let state = &mut *self.working_state()?;
            let is_in_doubt = self.is_lock_in_doubt(state, number);
            let node = state.tree.node(id)?;
            let table = state.locks.get(&number);
            let conflict = table.and_then(|table| table.held.conflict(&request));
            let granted = table.filter(|_| !is_in_doubt).map_or(LockMode::None, |table| table.granted);
            if conflict.is_some() || is_alone || node.is_in_snapshot || granted >= request.mode() {
                return Ok(conflict);
            }
            node.place.clone()
        };
        let lookup = || wire::LookupRequest { locks_except_mount: self.id, ..self.lookup_request(&place, number) };
        let reply = match self.call(|| self.client.mounts().lookup(lookup())).await {
            // The directory is gone, and the file with it.
            Err(error) if error.is_outdated() => return Ok(None),
            reply => reply?,
        };
        let kind = match reply.lock() {
            LockMode::Exclusive => LockKind::Write,
            LockMode::Shared if request.kind == LockKind::Write => LockKind::Read,
            LockMode::Shared | LockMode::None => return Ok(None),
        };
        Ok(Some(Lock::whole_file(request.handle, 0, request.is_flock, kind)))
    }

    /// Takes, changes or releases a lock. Fails with `EAGAIN` if somebody else holds a conflicting one.
    pub async fn set_lock(&self, id: NodeId, request: Lock) -> Result<()> {
        let begun = self.now();
        loop {
            match self.try_lock(id, request).await? {
                None => return Ok(()),
                Some(Holder::OtherMount) if request.is_flock && self.now().since(begun) < FLOCK_GRACE => {
                    self.clock.sleep(FLOCK_GRACE / 4).await;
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
        while let Some(holder) = self.while_progressing(self.try_lock(id, request)).await? {
            // As on Linux, a conversion gives up the old lock first. Two conversions would otherwise wait forever.
            if request.is_flock {
                self.try_lock(id, Lock { kind: LockKind::Unlock, ..request }).await?;
            } else if holder == Holder::OutdatedReader
                && self.holds_lock(id, &Lock::whole_file(request.handle, request.owner, false, LockKind::Unlock))
            {
                return Err(Error::new(Errno::DEADLK, OUTDATED));
            }
            loop {
                let wait = polls.next(&self.random, Duration::ZERO).unwrap_or(POLLS.longest);
                self.clock.timeout(wait, self.unlocked.notified()).await;
                if self.while_progressing(self.test_lock(id, request)).await?.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Whether `unlock` would release anything.
    pub(super) fn holds_lock(&self, id: NodeId, unlock: &Lock) -> bool {
        let mut state = self.state.lock();
        let number = state.tree.file(id).ok().and_then(|file| file.lock_number);
        number.and_then(|number| state.locks.get(&number)).is_some_and(|table| table.held.is_weakened_by(unlock))
    }

    /// The inode number of the locks that were taken through `handle`, if there are any.
    pub(super) fn locks_of(&self, id: NodeId, handle: HandleId) -> Option<u64> {
        let mut state = self.state.lock();
        let number = state.tree.file(id).ok()?.lock_number?;
        state.locks.get(&number)?.held.has_lock_of(handle).then_some(number)
    }

    /// Releases the locks of a handle that is gone, after the writes that they have protected are stored.
    pub(super) async fn release_locks_of(&self, id: NodeId, number: u64, handle: HandleId) -> Result<()> {
        let has_writes = self.working_state()?.tree.node(id)?.has_unpublished_content();
        let saved = if has_writes { self.save_unreported(id, Occasion::Requested).await } else { Ok(()) };
        let turn = Arc::clone(&self.state.lock().locks.entry(number).or_default().turn);
        saved.and(self.reduce_locks(turn, id, number, Some(handle)).await)
    }

    /// Drops the locks of the `released` handle, and gives back what the mount no longer needs.
    async fn reduce_locks(
        &self,
        turn: Arc<Mutex<()>>,
        id: NodeId,
        number: u64,
        released: Option<HandleId>,
    ) -> Result<()> {
        let turn = turn.lock_owned().await;
        let held = self.state.lock().locks.entry(number).or_default().held.clone();
        let stored = self.store_locks(id, number, released.into_iter().fold(held, HeldLocks::without)).await;
        drop(turn);
        remove_if_unused(&mut self.state.lock(), number);
        stored
    }

    /// The key of the file's locks. A conflict changes the inode number, but the locks stay where they were taken.
    fn lock_number(&self, id: NodeId) -> Result<u64> {
        let state = &mut *self.working_state()?;
        let node = state.tree.node(id)?;
        let earlier = node.file()?.lock_number.filter(|number| state.locks.contains_key(number));
        Ok(earlier.unwrap_or(node.number))
    }

    /// Runs one request in a task, so that the mount's lock follows the local ones even if the caller gives up.
    async fn try_lock(&self, id: NodeId, request: Lock) -> Result<Option<Holder>> {
        let number = self.lock_number(id)?;
        let (turn, in_use) = {
            let state = &mut *self.state.lock();
            state.tree.file(id)?.lock_number = Some(number);
            let table = state.locks.entry(number).or_default();
            if !table.is_lost {
                table.entry = Some(state.tree.node(id)?.entry_name());
            }
            (Arc::clone(&table.turn), self.begin_use(state, id))
        };
        let (sender, outcome) = oneshot::channel();
        drop(self.spawn(|filesystem| async move {
            let _in_use = in_use;
            let turn = turn.lock_owned().await;
            let before = filesystem.state.lock().locks.entry(number).or_default().held.clone();
            let outcome = filesystem.apply_lock(id, number, &before, request).await;
            let is_granted = outcome == Ok(None) && !sender.is_closed();
            let held = if is_granted || request.kind == LockKind::Unlock { before.with(&request) } else { before };
            let released = filesystem.store_locks(id, number, held).await;
            drop(turn);
            remove_if_unused(&mut filesystem.state.lock(), number);
            sender.send(released.and(outcome)).map_err(|_| Error::new(Errno::INTR, "the caller stopped waiting"))
        }));
        outcome.await.unwrap_or(Err(Error::STOPPED))
    }

    /// Does what must precede a change from the locks `before`. Returns the holder of a conflicting lock.
    async fn apply_lock(&self, id: NodeId, number: u64, before: &HeldLocks, request: Lock) -> Result<Option<Holder>> {
        if before.conflict(&request).is_some() {
            return Ok(Some(Holder::ThisMount));
        }
        let is_weaker = before.is_weakened_by(&request);
        if is_weaker && self.working_state()?.tree.node(id)?.has_unpublished_content() {
            self.save(id).await?;
        }
        // A program that has lost its lock may release it only step by step, as SQLite does.
        if request.kind == LockKind::Unlock || (is_weaker && self.working_state()?.tree.file(id)?.lost_lock.is_some()) {
            return Ok(None);
        }
        if before.len() >= RANGES_PER_FILE_MAX {
            return Err(Error::new(Errno::NOLCK, "the file has too many locked ranges"));
        }
        Box::pin(self.confirm_lock(number)).await?;
        let is_alone = self.confirm_policy(id).await?.queues_changes();
        let (needed, is_conversion, is_validated) = {
            let state = &mut *self.working_state()?;
            let is_in_doubt = self.is_lock_in_doubt(state, number);
            let table = state.locks.entry(number).or_default();
            let node = state.tree.node(id)?;
            node.file()?.check_lockable()?;
            if node.link == Link::Removed || node.is_deleted || node.is_in_snapshot {
                return Ok(None);
            }
            // A kept lock may have expired with its delegation.
            let granted = if table.kept_for.is_some() && !is_alone { before.mode() } else { table.granted };
            let needed = (request.mode() > granted || is_in_doubt).then(|| request.mode().max(before.mode()));
            (needed, table.granted == LockMode::Shared, table.validated.contains(&id) && !is_in_doubt)
        };
        if let Some(mode) = needed {
            self.store_creations([id]).await?;
            self.drain().await?;
            let mut retries = 0..if is_conversion { self.random.below(CONVERSION_TRIES_MAX) } else { 0 };
            loop {
                match self.acquire(id, number, mode).await? {
                    Acquisition::Granted => break,
                    Acquisition::Refused if retries.next().is_some() => {}
                    Acquisition::Refused => return Ok(Some(Holder::OtherMount)),
                    Acquisition::Deleted => return self.record_deletion(id).await.map(|()| None),
                }
            }
        }
        if request.kind == LockKind::Write && !self.unpin_if_current(id, number).await? {
            return Ok(Some(Holder::OutdatedReader));
        }
        if !is_validated {
            self.validate(id, number).await?;
        }
        self.refresh_kernel(id).await.map(|()| None)
    }

    /// Asks the supernodes for the mount's lock on the file `number`, which the node `id` has open.
    pub(super) async fn acquire(&self, id: NodeId, number: u64, mode: LockMode) -> Result<Acquisition> {
        // Other mounts could take the lock of an expired registration at once.
        if self.state.lock().registration.term(self.moment()).is_none() {
            Box::pin(self.renew_registration()).await?;
        }
        let (place, term) = {
            let state = &mut *self.working_state()?;
            (Some(state.tree.node(id)?.place.clone()), state.registration.term(self.moment()))
        };
        let action = Action::SetLock(wire::SetLock { place, number, mode: mode.into() });
        let attempt = || async {
            match self.send_one(0, action.clone()).await? {
                Ok(outcome) => Ok(Ok(outcome)),
                Err(error) => match error.error_code() {
                    ErrorCode::Leased => Ok(Err(Acquisition::Refused)),
                    ErrorCode::Absent | ErrorCode::NotFound => Ok(Err(Acquisition::Deleted)),
                    _ => Err(self.to_error(&error)),
                },
            }
        };
        let outcome = match self.retry(attempt).await? {
            Ok(outcome) => outcome,
            Err(failure) => return Ok(failure),
        };
        let mut state = self.state.lock();
        let table = state.locks.entry(number).or_default();
        table.granted = mode;
        table.confirmed_in = term;
        if outcome.is_below_lease {
            table.pinned.get_or_insert_default();
        }
        Ok(Acquisition::Granted)
    }

    /// Gives a node that has just been locked the current content.
    async fn validate(&self, id: NodeId, number: u64) -> Result<()> {
        if !self.confirm_policy(id).await?.trusts_cache() {
            let turn = self.take_turn(Some(id)).await;
            match self.refresh_in_place(id).await {
                Err(error) if error.is_outdated() => {
                    drop(turn);
                    self.record_deletion(id).await?;
                }
                refreshed => drop(refreshed?),
            }
        }
        let state = &mut *self.state.lock();
        let table = state.locks.entry(number).or_default();
        table.validated.push(id);
        if let Some(pinned) = &mut table.pinned {
            pinned.push(id);
            state.tree.file(id)?.is_pinned = true;
        }
        Ok(())
    }

    /// Gives back the kept locks of files that have left the queue. The returned future need not be polled.
    pub(crate) fn release_kept_locks(&self) -> impl Future<Output = ()> + use<> {
        let State { locks, tree, .. } = &mut *self.state.lock();
        let mut tasks = Vec::new();
        for (&number, table) in locks.iter() {
            let Some(id) = table.kept_for.filter(|id| !may_keep_lock(tree, *id)) else { continue };
            let turn = Arc::clone(&table.turn);
            tasks.push(self.spawn(|filesystem| async move { filesystem.reduce_locks(turn, id, number, None).await }));
        }
        futures::future::join_all(tasks).map(drop)
    }

    /// Returns false if an open node is pinned to an earlier version. The mount must hold the write lock.
    async fn unpin_if_current(&self, id: NodeId, number: u64) -> Result<bool> {
        let Some(pinned) = self.state.lock().locks.get(&number).and_then(|table| table.pinned.clone()) else {
            return Ok(true);
        };
        let location = self.working_state()?.tree.location(id)?;
        let current =
            self.ask_for_file(&location, false).await?.node.and_then(|node| node.entry).ok_or(Error::DISPLACED)?;
        let state = &mut *self.working_state()?;
        for id in pinned {
            if state.tree.file(id).is_ok_and(|file| file.users > 0 && file.content().base.version != current.version) {
                return Ok(false);
            }
        }
        unpin(state, number);
        Ok(true)
    }

    /// Makes `held` the file's locks, and gives back what the mount no longer needs.
    async fn store_locks(&self, id: NodeId, number: u64, held: HeldLocks) -> Result<()> {
        let mode = held.mode();
        let place = {
            let mut state = self.state.lock();
            if mode == LockMode::None {
                unpin(&mut state, number);
            }
            let may_keep = state.locks.len() <= KEPT_LOCKS_MAX && may_keep_lock(&mut state.tree, id);
            let table = state.locks.entry(number).or_default();
            table.held = held;
            if mode == LockMode::None {
                table.validated.clear();
                table.is_lost = false;
            }
            let has_more = table.granted > mode;
            // A recall waits for the release of a kept lock.
            table.kept_for = may_keep.then_some(id).or(table.kept_for).filter(|_| has_more);
            // A weaker lock would be a new one, if the stronger one is lost.
            if has_more && !may_keep && !table.is_lost {
                table.granted = mode;
                Some(state.tree.node(id).map(|node| node.place.clone()).unwrap_or_default())
            } else {
                None
            }
        };
        self.unlocked.notify_waiters();
        let Some(place) = place else { return Ok(()) };
        // Queued content may rely on the lock.
        self.drain().await?;
        let changed =
            self.change(0, Action::SetLock(wire::SetLock { place: Some(place), number, mode: mode.into() })).await;
        self.state.lock().locks.entry(number).or_default().kept_for = None;
        if changed.is_err() && mode == LockMode::Shared {
            // The file has lost its name. Keep the stronger lock until the last one is released.
            self.state.lock().locks.entry(number).or_default().granted = LockMode::Exclusive;
            return Ok(());
        }
        changed
    }
}

fn may_keep_lock(tree: &mut Tree, id: NodeId) -> bool {
    tree.policy(id).queues_changes() && tree.node(id).is_ok_and(|node| node.link == Link::Linked)
}

pub(super) fn remove_if_unused(state: &mut State, number: u64) {
    let is_unused = |it: &LockTable| it.held.len() == 0 && it.kept_for.is_none() && Arc::strong_count(&it.turn) == 1;
    if state.locks.get(&number).is_some_and(is_unused) {
        state.locks.remove(&number);
    }
}

fn unpin(state: &mut State, number: u64) {
    for id in state.locks.get_mut(&number).and_then(|table| table.pinned.take()).unwrap_or_default() {
        if let Ok(file) = state.tree.file(id) {
            file.is_pinned = false;
        }
    }
}
