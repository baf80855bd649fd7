//! Counts the attempts of a call that a server may have applied. The refusal of a later attempt, for example because
//! the login has ended, says nothing about them (P4).

use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use common::error::Kind;
use proto::control::Answer;
use proto::error::{ErrorCode, RpcError};
use tonic::{ConnectError, Status};

use super::call::Attempt;

#[derive(Default)]
pub(crate) struct UndecidedAttempts(AtomicU32);

impl UndecidedAttempts {
    /// Counts `attempt` before it is sent, because an attempt that times out is dropped and never returns a result.
    pub(crate) fn send(&self, attempt: Attempt) -> Answer<'_, Bytes> {
        Box::pin(async move {
            self.0.fetch_add(1, Ordering::Relaxed);
            let answer = attempt.send().await;
            if answer.as_ref().is_err_and(had_no_effect) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
            answer
        })
    }

    pub(crate) fn exist(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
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
