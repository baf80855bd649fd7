//! Lets a test run members deterministically (`tests/simulation/`).
//!
//! Time, randomness and the network come from [`crate::Settings`]. This module replaces the remaining source of
//! nondeterminism, threads: while a [`Host`] is set, the work of a member's threads runs in tasks of the current
//! runtime, which must be a `tokio::runtime::LocalRuntime`.
//!
//! A build without debug assertions ignores the host, so a release binary contains no [`Bug`].

use std::cell::RefCell;
use std::sync::Arc;

use futures::future::BoxFuture;

/// Whether this build can be simulated.
pub const IS_AVAILABLE: bool = cfg!(debug_assertions);

/// The threads on which a member uses its disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Worker {
    /// Writes the Raft log.
    LogWriter,
    /// Writes the state machine.
    Applier,
    /// The blocking pool: queries, reads of the log, and snapshots.
    Pool,
}

/// A deliberate defect, which proves that the simulation detects defects of its kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// Log entries are acknowledged before they are written.
    EarlyAcknowledgement,
    /// A linearizable read does not wait until its member has applied the read index.
    EarlyRead,
    /// A member that applies a long batch of entries skips the first one.
    SkippedEntry,
}

/// The simulated machine of one member.
pub trait Host {
    /// Resolves when `worker` may take its next step. A slow or hung disk delays that.
    fn wait_for_disk(&self, worker: Worker) -> BoxFuture<'static, ()>;
    /// The bug that the member has.
    fn bug(&self) -> Option<Bug>;
}

thread_local! {
    static HOST: RefCell<Option<Arc<dyn Host>>> = const { RefCell::new(None) };
}

/// Calls `run`, and makes `host` the machine of all member code that runs on this thread meanwhile.
pub fn with_host<T>(host: Arc<dyn Host>, run: impl FnOnce() -> T) -> T {
    let outer = HOST.replace(Some(host));
    let output = run();
    HOST.set(outer);
    output
}

fn host() -> Option<Arc<dyn Host>> {
    if IS_AVAILABLE { HOST.with_borrow(Clone::clone) } else { None }
}

pub(crate) fn is_active() -> bool {
    host().is_some()
}

pub(crate) fn has_bug(bug: Bug) -> bool {
    host().is_some_and(|host| host.bug() == Some(bug))
}

/// Returns at once outside a simulation.
pub(crate) async fn wait_for_disk(worker: Worker) {
    let Some(ready) = host().map(|host| host.wait_for_disk(worker)) else { return };
    ready.await;
}
