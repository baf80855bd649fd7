//! The runtime of one simulated process. It runs only when the world steps it, and dropping it kills the process.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::simulation::with_host;
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::disk::Disk;
use crate::host::HostId;

/// The moment at which a real thread finishes changes the count of a runtime's scheduling rounds. That count decides
/// the order of tasks for the rest of the run.
static HAS_STARTED_THREAD: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT_HOST: Cell<Option<HostId>> = const { Cell::new(None) };
}

/// The host whose process is executing.
pub fn current_host() -> Option<HostId> {
    CURRENT_HOST.get()
}

pub struct Executor {
    disk: Arc<Disk>,
    runtime: LocalRuntime,
}

impl Executor {
    pub fn new(disk: Arc<Disk>) -> Self {
        let runtime = Builder::new_current_thread()
            .on_thread_start(|| HAS_STARTED_THREAD.store(true, Ordering::Relaxed))
            .enable_time()
            .start_paused(true)
            .build_local(LocalOptions::default());
        Self { disk, runtime: runtime.unwrap() }
    }

    /// Starts `work`. The channel closes if the process is killed.
    pub fn spawn<T: 'static>(&self, work: impl Future<Output = T> + 'static) -> oneshot::Receiver<T> {
        let (done, outcome) = oneshot::channel();
        let work = Box::pin(work);
        self.runtime.spawn_local(futures::FutureExt::boxed_local(async move { drop(done.send(work.await)) }));
        outcome
    }

    /// Runs the process for `span`, from the current simulated time.
    pub fn run_for(&self, span: Duration) {
        let start = Instant::from_std(std::time::Instant::now());
        let run = async {
            let missed = start - Instant::now();
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tokio::time::sleep_until(start + span).await;
        };
        CURRENT_HOST.set(Some(self.disk.host));
        with_host(self.disk.clone(), || self.runtime.block_on(run));
        CURRENT_HOST.set(None);
        assert!(
            !HAS_STARTED_THREAD.load(Ordering::Relaxed),
            "h{} started a real thread; use `common::task::spawn_blocking`",
            self.disk.host
        );
    }
}
