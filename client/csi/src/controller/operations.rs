//! Runs one operation per volume at a time. An operation continues after its caller has timed out.

use std::collections::HashSet;
use std::sync::Arc;

use common::task;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tonic::Status;

use super::volume_id::VolumeId;

const OPERATIONS_MAX: usize = 256;

/// The volumes that have an operation in progress.
#[derive(Clone, Default)]
pub(super) struct Operations(Arc<Mutex<HashSet<VolumeId>>>);

struct Reservation {
    operations: Operations,
    id: VolumeId,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.operations.0.lock().remove(&self.id);
    }
}

impl Operations {
    /// Runs `work` in its own task, and logs the result.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: &'static str,
        id: &VolumeId,
        work: BoxFuture<'static, Result<T, Status>>,
    ) -> Result<T, Status> {
        let reservation = self.reserve(id)?;
        let task = task::spawn(async move {
            let result = work.await;
            let volume = reservation.id.as_str();
            match &result {
                Ok(_) => tracing::info!(operation, volume, "operation completed"),
                Err(status) => tracing::warn!(operation, volume, error = status.message(), "operation failed"),
            }
            drop(reservation);
            result
        });
        task.await.map_err(|error| Status::aborted(error.to_string()))?
    }

    fn reserve(&self, id: &VolumeId) -> Result<Reservation, Status> {
        let mut volumes = self.0.lock();
        if volumes.len() >= OPERATIONS_MAX {
            return Err(Status::unavailable(format!("{OPERATIONS_MAX} operations are already in progress")));
        }
        if !volumes.insert(id.clone()) {
            return Err(Status::aborted(format!("an earlier operation on volume {id} is still in progress")));
        }
        Ok(Reservation { operations: self.clone(), id: id.clone() })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn abandoned_operation_continues_and_blocks_only_its_volume() {
        let operations = Operations::default();
        let [first, second] = ["first", "second"].map(|name| VolumeId::of_name("csi.dbfs", name));
        let (finish, finished) = tokio::sync::oneshot::channel::<()>();
        assert!(operations.run("delete", &first, finished.map(Ok).boxed()).now_or_never().is_none());

        let retry = |id| operations.run("delete", id, async { Ok(()) }.boxed());
        assert_eq!(retry(&first).await.unwrap_err().code(), tonic::Code::Aborted);
        retry(&second).await.unwrap();
        finish.send(()).unwrap();
        dbfs_tests::eventually("the operation ends", async || retry(&first).await).await;
    }
}
