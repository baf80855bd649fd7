//! Sends operations to a shard. A write applies at most once, and its error says whether it may have been applied.
//!
//! Invariant (P4): all attempts of a write carry the same id. If an attempt may have been applied and no later attempt
//! gets the shard's answer, the error is `E_OUTCOME_UNKNOWN`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use common::error::{Kind, chain};
use futures::future::BoxFuture;
use prost::Message;
use proto::control::Answer;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::operation::Change;
use proto::kv::v1::{ExecuteReply, ExecuteRequest, Operation};
use tonic::{ConnectError, Status};

use super::request::Route;
use super::ticket::OpenStore;
use crate::error::Error;
use crate::routing::{Attempt, Call, decode};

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
        // The number of attempts that may have been applied. Each attempt is counted before it is sent, because an
        // attempt that times out is dropped and never returns a result.
        let undecided = &AtomicU32::new(0);
        let send = |attempt: Attempt| -> Answer<'_, Bytes> {
            Box::pin(async move {
                undecided.fetch_add(1, Ordering::Relaxed);
                let answer = attempt.send().await;
                if answer.as_ref().is_err_and(had_no_effect) {
                    undecided.fetch_sub(1, Ordering::Relaxed);
                }
                answer
            })
        };
        let bytes = operations.iter().map(|operation| operation.encoded_len() as u64).sum();
        let route = Route { call: "write", shard, stale: false, bytes };
        let call = |spec, target| Call::new(spec, message(target)).with_observer(Some(&send));
        let outcome = decode::<ExecuteRequest>(self.call(route, &call)).await;
        self.sessions.end(id);
        match outcome {
            Err(error) if undecided.load(Ordering::Relaxed) > 0 && !is_stored_refusal(&error) => {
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

/// Whether the attempt that ended with `status` certainly changed nothing.
fn had_no_effect(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    if causes.any(|cause| cause.is::<ConnectError>()) {
        return true;
    }
    let error = RpcError::from(status.clone());
    match error.error_code() {
        ErrorCode::OutcomeUnknown | ErrorCode::KeyExpired | ErrorCode::Transport | ErrorCode::Deadline => false,
        ErrorCode::KvNotReady | ErrorCode::KvLost | ErrorCode::TicketKey => true,
        _ => matches!(
            error.kind,
            Kind::NotLeader | Kind::Busy | Kind::Denied | Kind::NotFound | Kind::Full | Kind::Invalid
        ),
    }
}

/// Whether `error` is a refusal that the shard stores under the write's id. If so, all attempts of the write have this
/// same result, so none of them was applied.
fn is_stored_refusal(error: &Error) -> bool {
    use ErrorCode::{KvNotANumber, KvOverflow, Quota, TooLarge};
    matches!(error.error_code(), KvNotANumber | KvOverflow | Quota | TooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_and_failed_connects_prove_that_an_attempt_had_no_effect() {
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        assert!(had_no_effect(&Status::from_error(Box::new(ConnectError(Box::new(refused))))));
        assert!(had_no_effect(&RpcError::not_leader(None).into()));
        assert!(had_no_effect(&RpcError::new(Kind::Retry, ErrorCode::KvNotReady, "").into()));
        for open in [
            Status::unavailable("connection reset"),
            Status::resource_exhausted("from a proxy"),
            RpcError::outcome_unknown(Kind::Retry).into(),
            RpcError::new(Kind::Retry, ErrorCode::NoLeader, "").into(),
            RpcError::new(Kind::Invalid, ErrorCode::KeyExpired, "").into(),
        ] {
            assert!(!had_no_effect(&open), "{open}");
        }
    }
}
