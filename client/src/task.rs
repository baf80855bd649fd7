//! Supervises spawned tasks. If a task panics, the caller that waits for its results receives the panic message.

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::error::Error;

/// A cloneable handle to a task that sends its results through a channel. If the channel closes too early, the handle
/// returns the reason. The task is aborted when the last handle is dropped.
#[derive(Clone)]
pub(crate) struct TaskHandle(Shared<BoxFuture<'static, TaskOutcome>>);

#[derive(Clone)]
enum TaskOutcome {
    Done,
    Cancelled,
    Panicked(String),
}

impl TaskHandle {
    pub(crate) fn new(task: JoinHandle<()>) -> Self {
        let end = AbortOnDropHandle::new(task).map(|end| match end.map_err(Error::of_task) {
            Ok(()) => TaskOutcome::Done,
            Err(Error::Panicked(message)) => TaskOutcome::Panicked(message),
            Err(_) => TaskOutcome::Cancelled,
        });
        Self(end.boxed().shared())
    }

    /// Returns why the task sends no more results. Waits until the task ends.
    pub(crate) async fn exit_reason(&self) -> Error {
        let early = || Error::Panicked("a task ended before its last result".to_owned());
        self.check().await.err().unwrap_or_else(early)
    }

    /// Fails if the task panicked or was cancelled. Waits until the task ends.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        match self.0.clone().await {
            TaskOutcome::Done => Ok(()),
            TaskOutcome::Cancelled => Err(Error::Interrupted),
            TaskOutcome::Panicked(message) => Err(Error::Panicked(message)),
        }
    }
}

/// Runs `work` on a thread that may block.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    common::task::spawn_blocking(work).await.map_err(Error::of_task)?
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::error::Kind;

    #[tokio::test]
    async fn panic_message_reaches_every_waiter() {
        let watched = TaskHandle::new(common::task::spawn(async { panic!("the wheel came {}", "off") }));
        for waiting in [watched.clone(), watched.clone()] {
            let error = waiting.exit_reason().await;
            assert_eq!((error.code(), error.kind()), ("E_PANIC", Kind::Fatal));
            assert!(error.to_string().contains("the wheel came off"), "{error}");
        }
        assert!(watched.check().await.is_err());
    }

    #[tokio::test]
    async fn aborted_task_is_reported_as_interrupted() {
        let task = common::task::spawn(std::future::pending());
        task.abort();
        assert!(matches!(TaskHandle::new(task).exit_reason().await, Error::Interrupted));
    }

    #[tokio::test]
    async fn a_task_ends_with_its_last_handle() {
        let (kept, ended) = tokio::sync::oneshot::channel::<()>();
        let handle = TaskHandle::new(common::task::spawn(async move {
            std::future::pending::<()>().await;
            drop(kept);
        }));
        drop(handle);
        ended.await.unwrap_err();
    }
}
