//! [`Locks`]: the `fcntl` and `flock` locks of a shared mount. An exclusive mount leaves them to the kernel.
//!
//! The mount holds one shared or exclusive lock on the whole file at the supernodes, its *grant*, and resolves byte
//! ranges among its own programs (`held.rs`). `grant.rs` changes the grant, `kept.rs` decides whether it outlasts the
//! locks of the programs, `lost.rs` notices that it has ended, and `sessions.rs` finds the changes that rely on it.
//!
//! Invariant: a publication never waits for a program's request. That request may be waiting for a recall, and the
//! recall for the publication. Each file therefore has two [`Turns`].
//!
//! Byte ranges at the supernodes were rejected. Each lock call would cost a commit, and SQLite's WAL mode would seem to
//! work across machines although it needs shared memory.

pub(crate) mod held;

pub(crate) mod grant;
mod kept;
mod lost;
mod sessions;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use proto::mounts::v1::{self as wire, LockMode};
use tokio::sync::Notify;

use crate::context::Context;
use crate::error::Result;
use crate::registration::{Registration, Term};
use crate::servers::Servers;
use crate::state::State;
use crate::state::handles::HandleId;
use crate::state::node::{EntryName, Node, NodeId};
use crate::state::policy::DelegationId;
use crate::state::reliance::{SessionId, Tenure};
use held::{HeldLocks, Lock, LockKind};

pub(crate) struct Locks {
    context: Arc<Context>,
    servers: Arc<Servers>,
    registration: Arc<Registration>,
    /// By inode number.
    tables: Mutex<HashMap<u64, LockTable>>,
    /// Wakes the programs that wait for a lock.
    unlocked: Notify,
}

#[derive(Default)]
struct LockTable {
    held: HeldLocks,
    /// The lock that the supernodes have granted to the mount.
    granted: LockMode,
    /// The term of the registration in which the supernodes last confirmed `granted`. `None` if they may have ended it.
    confirmed_in: Option<Term>,
    /// `None` without a grant, and for one that excludes no writer.
    tenure: Option<Arc<Tenure>>,
    /// The handles with locks, and the sessions that have taken those.
    sessions: HashSet<(HandleId, SessionId)>,
    /// The name under which the file was last locked.
    entry: Option<EntryName>,
    /// Some of `held` belongs to programs that have lost their lock.
    is_lost: bool,
    /// The node for whose next lock the mount keeps more than its programs hold.
    kept_for: Option<NodeId>,
    /// The delegation under which the mount has asked for `granted`, if the lock of another client would recall it.
    granted_under: Option<DelegationId>,
    /// When a program last took or released a lock.
    used_at: Instant,
    /// The nodes of the file that are known to have its current content.
    validated: Vec<NodeId>,
    /// The nodes that keep their version, if the lock is a read lock below the lease of another mount.
    pinned: Option<Vec<NodeId>>,
    turns: Arc<Turns>,
    /// The number of [`FileLocks`]. The table is dropped when it is empty and has none.
    users: u32,
}

#[derive(Default)]
struct Turns {
    /// Orders the requests of programs. Its holder may wait for publications and recalls.
    request: tokio::sync::Mutex<()>,
    /// Orders the changes and confirmations of the grant. Its holder waits only for requests that need no lock turn.
    grant: tokio::sync::Mutex<()>,
}

/// The locks of one file, for one request. Must not be dropped while the tables are locked.
pub(crate) struct FileLocks {
    locks: Arc<Locks>,
    number: u64,
    turns: Arc<Turns>,
}

impl Locks {
    pub(crate) fn new(context: &Arc<Context>, servers: &Arc<Servers>, registration: &Arc<Registration>) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            registration: Arc::clone(registration),
            tables: Mutex::default(),
            unlocked: Notify::new(),
        }
    }

    /// Begins a request for a lock on the node `id`.
    pub(crate) fn of_file(self: &Arc<Self>, id: NodeId) -> Result<FileLocks> {
        let state = &mut *self.context.working_state()?;
        let node = state.tree.node(id)?;
        let number = self.number_of(node)?;
        node.file()?.lock_number = Some(number);
        let tables = &mut *self.tables.lock();
        let table = tables.entry(number).or_default();
        if !table.is_lost {
            table.entry = Some(node.entry_name());
        }
        table.used_at = self.context.now();
        Ok(self.begin_use(number, table))
    }

    /// The locks of the node `id`, if some were taken through `handle`, which is gone. No later change relies on them.
    pub(crate) fn of_handle(self: &Arc<Self>, id: NodeId, handle: HandleId) -> Option<FileLocks> {
        let number = self.context.state().tree.file(id).ok()?.lock_number?;
        let tables = &mut *self.tables.lock();
        let table = tables.get_mut(&number).filter(|table| table.held.has_lock_of(handle))?;
        table.sessions.retain(|(holder, _)| *holder != handle);
        table.used_at = self.context.now();
        Some(self.begin_use(number, table))
    }

    fn begin_use(self: &Arc<Self>, number: u64, table: &mut LockTable) -> FileLocks {
        table.users += 1;
        FileLocks { locks: Arc::clone(self), number, turns: Arc::clone(&table.turns) }
    }

    /// The key of the file's locks. A conflict changes the inode number, but the locks stay where they were taken.
    fn number_of(&self, node: &mut Node) -> Result<u64> {
        let earlier = node.file()?.lock_number.filter(|number| self.tables.lock().contains_key(number));
        Ok(earlier.unwrap_or(node.number))
    }

    /// Whether `unlock` would release anything.
    pub(crate) fn is_released_by(&self, id: NodeId, unlock: &Lock) -> bool {
        let number = self.context.state().tree.file(id).ok().and_then(|file| file.lock_number);
        number.is_some_and(|number| self.tables.lock().get(&number).is_some_and(|it| it.held.is_weakened_by(unlock)))
    }

    /// Whether programs rely on a grant for the file `number`. A grant that is only kept may be released at any time.
    pub(crate) fn is_relied_on(&self, number: u64) -> bool {
        self.tables.lock().get(&number).is_some_and(|table| table.granted != LockMode::None && table.held.len() > 0)
    }

    /// Records that only the node `id` has the current content of the file `number`.
    pub(crate) fn record_publication(&self, number: u64, id: NodeId) {
        if let Some(table) = self.tables.lock().get_mut(&number) {
            table.validated.retain(|other| *other == id);
        }
    }

    /// Waits until a local program has changed a lock.
    pub(crate) async fn wait_for_release(&self, timeout: Duration) {
        self.context.clock.timeout(timeout, self.unlocked.notified()).await;
    }

    /// A lock that excludes `request`.
    pub(crate) async fn find_conflict(&self, id: NodeId, request: Lock) -> Result<Option<Lock>> {
        let is_alone = self.context.confirm_policy(id).await?.queues_changes();
        let (number, place) = {
            let state = &mut *self.context.working_state()?;
            let node = state.tree.node(id)?;
            let number = self.number_of(node)?;
            let tables = self.tables.lock();
            let table = tables.get(&number);
            let conflict = table.and_then(|table| table.held.conflict(&request));
            let granted = table.filter(|table| !self.is_in_doubt(table)).map_or(LockMode::None, |table| table.granted);
            if conflict.is_some() || is_alone || node.is_in_snapshot || granted >= request.mode() {
                return Ok(conflict);
            }
            (number, node.place.clone())
        };
        let servers = &self.servers;
        let lookup =
            || wire::LookupRequest { locks_except_mount: servers.id, ..servers.lookup_request(&place, number) };
        let reply = match servers.call(|| servers.client.mounts().lookup(lookup())).await {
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
}

impl LockTable {
    /// The nodes through which programs hold locks, and that are not fenced yet.
    fn holders(&self, state: &mut State) -> BTreeSet<NodeId> {
        let State { handles, tree, .. } = state;
        let holders = handles.files().filter(|(handle, _)| self.held.has_lock_of(*handle)).map(|(_, open)| open.id);
        holders.filter(|id| tree.file(*id).is_ok_and(|file| file.lost_lock.is_none())).collect()
    }
}

impl FileLocks {
    /// Waits for the earlier requests of programs.
    pub(crate) async fn take_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turns.request.lock().await
    }

    pub(crate) fn held(&self) -> HeldLocks {
        self.table().held.clone()
    }

    fn table(&self) -> MappedMutexGuard<'_, LockTable> {
        MutexGuard::map(self.locks.tables.lock(), |tables| tables.entry(self.number).or_default())
    }
}

impl Drop for FileLocks {
    fn drop(&mut self) {
        let tables = &mut *self.locks.tables.lock();
        let Some(table) = tables.get_mut(&self.number) else { return };
        table.users -= 1;
        if table.users == 0 && table.held.len() == 0 && table.kept_for.is_none() {
            tables.remove(&self.number);
        }
    }
}
