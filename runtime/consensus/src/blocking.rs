//! Runs blocking work outside the async runtime's worker threads.
//!
//! All threads of a member start here, so that a simulation can replace them with tasks (`simulation.rs`). For the same
//! reason, this crate does not use `tokio::fs`.

use std::io;

use common::task;
use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::simulation::{self, Worker};

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    // Boxed, so that callers with the same output share Tokio's task code.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    if simulation::is_active() {
        return task::spawn(simulation::wait_for_disk(Worker::Pool).map(|()| work()));
    }
    tokio::task::spawn_blocking(work)
}

/// Waits, inside the work of [`spawn_blocking`], for a future that depends only on other such work in progress.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    if simulation::is_active() {
        return future.now_or_never().expect("blocking work does not overlap in a simulation");
    }
    Handle::current().block_on(future)
}

/// Runs `work` on a new thread. It may await only [`receive`] and [`simulation::wait_for_disk`]. Neither yields outside
/// a simulation, so the thread needs no executor.
pub(crate) fn spawn_thread(name: &str, work: impl AsyncFnOnce() + Send + 'static) -> io::Result<()> {
    if simulation::is_active() {
        tokio::task::spawn_local(async move { work().await });
        return Ok(());
    }
    let run = move || work().now_or_never().expect("the work of a thread blocks instead of yielding");
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// Waits for the next request to a thread of [`spawn_thread`].
pub(crate) async fn receive<T>(requests: &mut mpsc::Receiver<T>) -> Option<T> {
    if simulation::is_active() { requests.recv().await } else { requests.blocking_recv() }
}
