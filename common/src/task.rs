//! Starts tasks as boxed futures.
//!
//! Tokio compiles its task code four times for each type of future, which is about 100 kB in an unoptimized build.
//! Boxed futures with the same output share that code.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Like `tokio::spawn`.
#[track_caller]
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(future))
}

/// Boxes a future for another way to start a task, such as a `JoinSet`.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(future)
}
