//! Sends operations to a shard. A write applies at most once, and its error says whether it may have been applied.
//!
//! Invariant (P4): all attempts of a write carry the same id. If an attempt may have been applied and no later attempt
//! gets the shard's answer, the error is `E_OUTCOME_UNKNOWN`.

use std::sync::Arc;

use bytes::Bytes;
use common::error::{Kind, chain};
use futures::future::BoxFuture;
use prost::Message;
use proto::control::Answer;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::operation::Change;
use proto::kv::v1::{ExecuteReply, ExecuteRequest, Operation};

use super::request::Route;
use super::ticket::OpenStore;
use crate::error::Error;
use crate::routing::{Attempt, Call, UndecidedAttempts, decode};

pub(super) fn is_write(operations: &[Operation]) -> bool {
    operations.iter().any(|operation| operation.change.is_some())
}

impl OpenStore {
    /// Sends `operations`, which must belong to `shard`, as one atomic request. The future is boxed, so that its code
    /// is generated in this crate and not again in each caller.
    pub(super) fn execute<'a>(
        self: &'a Arc<Self>,
        shard: u32,
        stale: bool,
        operations: &'a [Operation],
    ) -> BoxFuture<'a, Result<ExecuteReply, Error>> {
        if is_write(operations) {
            return Box::pin(self.write(shard, operations));
        }
        let message = |target| ExecuteRequest {
            target: Some(target),
            operations: operations.to_vec(),
            write_id: None,
            by_shard: true,
        };
        Box::pin(self.request(Route { call: "read", shard, stale, bytes: 0 }, message))
    }

    async fn write(self: &Arc<Self>, shard: u32, operations: &[Operation]) -> Result<ExecuteReply, Error> {
        let born_millis = self.ticket().await?.issued_millis;
        let id = self.sessions.begin(born_millis, &self.client.0.settings.seams.random);
        let message = |target| ExecuteRequest {
            target: Some(target),
            operations: operations.to_vec(),
            write_id: Some(id.clone()),
            by_shard: true,
        };
        let undecided = &UndecidedAttempts::default();
        let send = |attempt: Attempt| -> Answer<'_, Bytes> { undecided.send(attempt) };
        let bytes = operations.iter().map(|operation| operation.encoded_len() as u64).sum();
        let route = Route { call: "write", shard, stale: false, bytes };
        let call = |spec, target| Call::new(spec, message(target)).with_observer(Some(&send));
        let outcome = decode::<ExecuteRequest>(self.call(route, &call)).await;
        self.sessions.end(id);
        match outcome {
            Err(error) if undecided.exist() && !is_stored_refusal(&error) => {
                Err(self.outcome_unknown(operations, error))
            }
            outcome => outcome,
        }
    }

    fn outcome_unknown(&self, operations: &[Operation], cause: Error) -> Error {
        let is_repeatable = |it: &Operation| it.condition.is_none() && !matches!(it.change, Some(Change::Increment(_)));
        // Callers retry after a temporary error, so the error is marked as temporary only if the write is safe to
        // repeat. For example, a repeated increment could be applied twice.
        let kind = if operations.iter().all(is_repeatable) { Kind::Retry } else { Kind::Conflict };
        let message = format!("the write to store '{}' may or may not have been applied: {}", self.name, chain(&cause));
        let source =
            RpcError::new(kind, ErrorCode::OutcomeUnknown, message).hint("read the key before you write it again");
        Error::Call { call: "write", source: self.client.0.attach_request_id(Box::new(source)) }
    }
}

/// Whether `error` is a refusal that the shard stores under the write's id. If so, all attempts of the write have this
/// same result, so none of them was applied.
fn is_stored_refusal(error: &Error) -> bool {
    use ErrorCode::{KvNotANumber, KvOverflow, Quota, TooLarge};
    matches!(error.error_code(), KvNotANumber | KvOverflow | Quota | TooLarge)
}
