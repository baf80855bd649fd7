//! The tasks that fill the uploads which the supernodes list in their replies to a poll.
use std::collections::BTreeMap;

use common::task;
use futures::FutureExt;
use proto::error::RpcError;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::peers::transfer_error;

/// By upload id. `O` is the supernodes' description of an upload.
#[derive(Default)]
pub(crate) struct Jobs<O>(BTreeMap<u64, Job<O>>);

struct Job<O> {
    /// Delivers the latest description. Dropping it cancels the job.
    order: watch::Sender<O>,
    task: JoinHandle<Result<(), RpcError>>,
}

impl<O> Jobs<O> {
    pub(crate) fn upload_ids(&self) -> Vec<u64> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn cancel_all(&mut self) {
        self.0.clear();
    }

    /// Starts the new jobs among `orders`, and cancels those that it lacks.
    pub(crate) fn follow<F>(&mut self, orders: BTreeMap<u64, O>, start: impl Fn(watch::Receiver<O>) -> F)
    where
        F: Future<Output = Result<(), RpcError>> + Send + 'static,
    {
        // The supernodes may learn of a failure before the next poll. Its error must still be collected.
        self.0.retain(|id, job| orders.contains_key(id) || job.task.is_finished());
        for (id, latest) in orders {
            if let Some(job) = self.0.get(&id) {
                job.order.send_replace(latest);
            } else {
                let (order, receiver) = watch::channel(latest);
                self.0.insert(id, Job { order, task: task::spawn(start(receiver)) });
            }
        }
    }

    /// Returns the errors of the jobs that have failed.
    pub(crate) fn remove_finished(&mut self) -> Vec<RpcError> {
        let finished = self.0.extract_if(.., |_, job| job.task.is_finished());
        finished.filter_map(|(_, job)| job.task.now_or_never()?.ok()?.err()).collect()
    }
}

/// Completes when the job that receives `order` is cancelled.
pub(crate) async fn cancellation<O>(mut order: watch::Receiver<O>) -> RpcError {
    while order.changed().await.is_ok() {}
    transfer_error("the upload was cancelled")
}
