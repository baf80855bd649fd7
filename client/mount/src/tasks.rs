//! The work that a mount does outside its calls.

use common::shutdown::Shutdown;
use common::task;
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::error::{Errno, Error, Result};

pub(crate) struct Tasks {
    /// The number of tasks that must finish before the mount ends.
    running: watch::Sender<usize>,
    shutdown: Shutdown,
}

impl Tasks {
    pub(crate) fn new() -> Self {
        Self { running: watch::Sender::new(0), shutdown: Shutdown::default() }
    }

    /// Starts `work` with a clone of `owner`. The returned future need not be polled.
    pub(crate) fn spawn<O: Clone, T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        owner: &O,
        work: impl FnOnce(O) -> F,
    ) -> BoxFuture<'static, Result<T>> {
        self.start(work(owner.clone()))
    }

    /// Like [`Tasks::spawn`], for work that needs no owner.
    pub(crate) fn start<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        self.start_boxed(Box::pin(work))
    }

    fn start_boxed<T: Send + 'static>(&self, work: BoxFuture<'static, Result<T>>) -> BoxFuture<'static, Result<T>> {
        let running = self.running.clone();
        let shutdown = self.shutdown.clone();
        running.send_modify(|count| *count += 1);
        let task = task::spawn(async move {
            let outcome = shutdown.guard(work).await;
            running.send_modify(|count| *count -= 1);
            outcome.unwrap_or(Err(Error::STOPPED))
        });
        Box::pin(async { task.await.unwrap_or(Err(Error::STOPPED)) })
    }

    /// Starts a loop or a read-ahead, for which [`Tasks::wait`] does not wait.
    pub(crate) fn spawn_detached(&self, work: BoxFuture<'static, ()>) {
        let shutdown = self.shutdown.clone();
        task::spawn(async move { shutdown.guard(work).await });
    }

    pub(crate) fn is_busy(&self) -> bool {
        *self.running.borrow() > 0
    }

    pub(crate) async fn wait(&self) {
        self.running.subscribe().wait_for(|count| *count == 0).await.ok();
    }

    /// Cancels all tasks.
    pub(crate) fn stop(&self) {
        self.shutdown.trigger();
    }
}

/// Runs local disk I/O on a thread that may block.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    let outcome = task::spawn_blocking(work).await.map_err(|_| Error::STOPPED)?;
    outcome.map_err(|error| {
        let errno = match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Errno::NOSPC,
            _ => {
                tracing::error!(%error, "cannot use the mount's local directory");
                Errno::IO
            }
        };
        Error::formatted(errno, format!("cannot use the mount's local directory: {error}"))
    })
}
