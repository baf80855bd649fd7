//! [`Context`]: the parts that all owners of a mount share.
//!
//! Invariant: the lock of the state comes first. An owner may take a lock of its own while it holds that one, but never
//! the other way round.

pub(crate) mod changes;
mod policy;
mod quota_refusal;
mod removals;
pub(crate) mod reservation;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use common::random::Random;
use common::time::{Clock, Instant};
use parking_lot::{Mutex, MutexGuard};
use proto::mounts::CHOSEN_NUMBER_MIN;
use tokio::sync::Notify;

use crate::data::staging::Staging;
use crate::error::{Errno, Error, Result};
use crate::kernel::{KernelCache, NoKernel};
use crate::options::Options;
use crate::report::Statistics;
use crate::state::State;
use crate::state::budgets::Budgets;
use crate::state::delegations::Moment;
use crate::state::handles::Handles;
use crate::state::node::{EntryName, NodeId};
use crate::state::queue::Queue;
use crate::state::tree::Tree;
use crate::state::unsent::Subject;
use crate::tasks::Tasks;

pub(crate) struct Context {
    pub(crate) options: Options,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    pub(crate) staging: Arc<Staging>,
    pub(crate) tasks: Tasks,
    pub(crate) counts: Mutex<Statistics>,
    pub(crate) closed_removals: removals::ClosedRemovals,
    pub(crate) quota_refusal: quota_refusal::LastRefusal,
    state: Mutex<State>,
    /// The changes that calls are about to make.
    announced: Mutex<Vec<Subject>>,
    /// Wakes the calls and loops that wait for a delegation, for the end of a pause of the queue, or for a failure.
    changed: Notify,
    kernel: OnceLock<Arc<dyn KernelCache>>,
    failure: OnceLock<MountFailure>,
    /// The mount is ending, and could no longer keep a change.
    is_closed: AtomicBool,
    /// The last time that was given to a change.
    last_nanos: Mutex<i64>,
}

/// Why all calls fail.
pub(crate) struct MountFailure {
    pub(crate) reason: String,
    pub(crate) has_lost_lease: bool,
}

impl Context {
    pub(crate) fn new(options: Options, clock: Clock, random: Random, staging: Arc<Staging>, tree: Tree) -> Self {
        Self {
            options,
            closed_removals: removals::ClosedRemovals::new(clock.clone()),
            quota_refusal: quota_refusal::LastRefusal::new(clock.clone()),
            clock,
            random,
            staging,
            tasks: Tasks::new(),
            counts: Mutex::default(),
            state: Mutex::new(State {
                tree,
                handles: Handles::default(),
                queue: Queue::default(),
                budgets: Budgets::default(),
            }),
            announced: Mutex::default(),
            changed: Notify::new(),
            kernel: OnceLock::new(),
            failure: OnceLock::new(),
            is_closed: AtomicBool::new(false),
            last_nanos: Mutex::new(0),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The state, unless the mount has failed.
    pub(crate) fn working_state(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        match self.failure() {
            Some(failure) => Err(Error::formatted(Errno::IO, format!("the mount has failed: {}", failure.reason))),
            None => Ok(state),
        }
    }

    /// Like [`Context::working_state`], for a call that changes something.
    pub(crate) fn writable_state(&self) -> Result<MutexGuard<'_, State>> {
        if self.options.read_only {
            return Err(Error::new(Errno::ROFS, "the mount is read-only"));
        }
        let state = self.working_state()?;
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(Error::new(Errno::IO, "the mount is ending"));
        }
        Ok(state)
    }

    /// Like [`Context::writable_state`], for a call that begins a change of the node `id` or of its entries.
    pub(crate) fn state_to_change(&self, id: NodeId) -> Result<MutexGuard<'_, State>> {
        let mut state = self.writable_state()?;
        if state.tree.node(id)?.is_in_snapshot {
            return Err(Error::new(Errno::ROFS, "a snapshot is read-only"));
        }
        Ok(state)
    }

    pub(crate) fn failure(&self) -> Option<&MountFailure> {
        self.failure.get()
    }

    /// Makes all calls fail from now on. Only the first failure is recorded.
    pub(crate) fn fail(&self, reason: String, has_lost_lease: bool) {
        let state = self.state();
        if self.failure().is_none() {
            tracing::error!(reason, "the mount has failed: unmount it and mount it again");
            self.failure.get_or_init(|| MountFailure { reason, has_lost_lease });
            state.queue.abandon();
            self.notify_change();
        }
    }

    /// Refuses all further changes. With a `failure`, reads fail too.
    pub(crate) fn close(&self, failure: Option<String>) {
        let _state = self.state();
        if let Some(reason) = failure {
            self.failure.get_or_init(|| MountFailure { reason, has_lost_lease: false });
        }
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// A number from the range that the supernodes never assign.
    pub(crate) fn choose_number(&self) -> u64 {
        CHOSEN_NUMBER_MIN + self.random.below(CHOSEN_NUMBER_MIN)
    }

    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }

    /// The time of a change, in nanoseconds since 1970. No two changes get the same time.
    pub(crate) fn next_time(&self) -> i64 {
        let last = &mut *self.last_nanos.lock();
        let wall = proto::mounts::nanos(self.clock.wall().as_millis());
        // After the clock was set back, follow it instead of staying in the future.
        let is_close = (0..1_000_000).contains(&(*last - wall));
        *last = if is_close { *last + 1 } else { wall };
        *last
    }

    pub(crate) fn set_kernel(&self, kernel: Arc<dyn KernelCache>) {
        self.kernel.set(kernel).ok();
    }

    pub(crate) fn kernel(&self) -> &dyn KernelCache {
        self.kernel.get().map_or(&NoKernel, |kernel| &**kernel)
    }

    /// Makes the kernel drop a name soon.
    pub(crate) fn forget_name_in_kernel(&self, entry: EntryName) {
        drop(self.kernel().forget_names(vec![entry]));
    }

    pub(crate) fn count_timeout(&self) -> Error {
        tracing::warn!(timeout = ?self.options.outage_timeout, "the servers do not answer; a call fails with EIO");
        self.counts.lock().timeouts += 1;
        Error::new(Errno::IO, "the servers did not answer within the outage timeout")
    }

    /// Drops the kernel's pages and attributes of a file, if they are out of date.
    pub(crate) async fn refresh_kernel(&self, id: NodeId) -> Result<()> {
        let stale = self.state().tree.file(id).map(|it| it.is_stale_in_kernel.then_some(it.content().base.version))?;
        if let Some(version) = stale {
            self.kernel().forget_content(id).await;
            let mut state = self.state();
            let file = state.tree.file(id)?;
            file.is_stale_in_kernel &= file.content().base.version != version;
        }
        Ok(())
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment { monotonic: self.now(), wall: self.clock.wall() }
    }
}
