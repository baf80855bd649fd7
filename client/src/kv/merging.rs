//! Merges concurrent gets, or concurrent puts and deletes, of one shard into one request. A request costs far more than
//! an operation does.
//!
//! Invariant: an operation never joins a request that has already started, so operations stay linearizable. An
//! operation never fails because of another operation: if a merged request is refused, each of its operations is sent
//! again alone.

use std::sync::Arc;

use common::task;
use prost::Message;
use proto::error::ErrorCode;
use proto::kv::v1::operation::Change;
use proto::kv::v1::{Operation, OperationResult};
use tokio::sync::oneshot;

use super::ticket::{OpenStore, Queue};
use crate::error::Error;
use crate::routing::Overlap;

/// The size limit for an operation that is merged. Larger operations gain little from merging, and would delay the
/// small ones.
const OPERATION_BYTES_MAX: usize = 4 << 10;

/// Whether `operation` may share a request. Conditions and increments may not, because their failure would cancel the
/// other operations in the request.
fn can_merge(operation: &Operation) -> bool {
    operation.condition.is_none()
        && matches!(operation.change, None | Some(Change::Put(_) | Change::Delete(_)))
        && operation.encoded_len() <= OPERATION_BYTES_MAX
}

impl OpenStore {
    /// Executes `operation` together with others. `None` means that the operation had no effect and must be sent alone.
    pub(super) async fn execute_merged(
        self: &Arc<Self>,
        shard: u32,
        operation: &Operation,
    ) -> Result<Option<OperationResult>, Error> {
        if !can_merge(operation) {
            return Ok(None);
        }
        let (is_write, (waiter, outcome)) = (operation.change.is_some(), oneshot::channel());
        if self.queue(shard, is_write).add(operation.clone(), waiter, Overlap::WhenFull) {
            task::spawn(Arc::clone(self).send_queued(shard, is_write));
        }
        outcome.await.unwrap_or(Err(Error::Interrupted))
    }

    fn queue(&self, shard: u32, is_write: bool) -> &Queue {
        let (reads, writes) = self.queues.get(shard as usize).expect("there are queues for every shard");
        if is_write { writes } else { reads }
    }

    async fn send_queued(self: Arc<Self>, shard: u32, is_write: bool) {
        while let Some((operations, mut waiters)) = self.queue(shard, is_write).next_request(Overlap::WhenFull) {
            let abandoned = async {
                for waiter in &mut waiters {
                    waiter.closed().await;
                }
            };
            let reply = tokio::select! {
                reply = self.execute(shard, false, &operations) => reply,
                () = abandoned => continue,
            };
            let is_merged = operations.len() > 1;
            for (index, waiter) in waiters.into_iter().enumerate() {
                let outcome = match &reply {
                    Ok(reply) => match reply.results.get(index) {
                        Some(result) => Ok(Some(result.clone())),
                        None => Err(Error::protocol("a reply without a result")),
                    },
                    Err(error) if is_merged && is_refusal(error) => Ok(None),
                    Err(error) => Err(error.clone_for_batch()),
                };
                // The caller may have given up.
                let _ = waiter.send(outcome);
            }
            // Yield, so that the callers that just got a reply can queue their next operations for the next request.
            tokio::task::yield_now().await;
        }
    }
}

/// Whether the merged request was refused and had no effect. Some of its operations may still succeed if they are sent
/// separately.
fn is_refusal(error: &Error) -> bool {
    !error.kind().is_passing() && error.error_code() != ErrorCode::OutcomeUnknown
}
