//! Starts tasks as boxed futures.
//!
//! Tokio compiles its task code four times for each type of future, which is about 100 kB in an unoptimized build.
//! Boxed futures with the same output share that code.

use std::cell::Cell;
use std::pin::Pin;

use tokio::task::JoinHandle;

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Like `tokio::spawn`.
#[track_caller]
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(future))
}

/// Boxes a future for another way to start a task, such as a `JoinSet`.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(future)
}

/// Like `tokio::task::spawn_blocking`. In a simulation, `work` runs in an ordinary task.
#[track_caller]
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    if is_simulated() { spawn(async move { work() }) } else { tokio::task::spawn_blocking(work) }
}

/// Declares that this thread runs a simulation, which is deterministic only while no other thread wakes its tasks.
pub fn simulate_on_this_thread() {
    IS_SIMULATED.set(true);
}

/// Whether this thread has called [`simulate_on_this_thread`].
pub fn is_simulated() -> bool {
    IS_SIMULATED.get()
}
