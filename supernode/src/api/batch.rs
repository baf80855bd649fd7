//! What requests with several items have in common: each item has an outcome of its own.

use common::error::Kind;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use crate::core::refusal::Refusal;

pub(super) fn check_count<T>(items: &[T]) -> Result<(), Refusal> {
    if (1..=ITEMS_PER_REQUEST_MAX).contains(&items.len()) {
        return Ok(());
    }
    Err(Refusal::invalid(
        ErrorCode::Invalid,
        format!("a request has 1 to {ITEMS_PER_REQUEST_MAX} items, not {}", items.len()),
    ))
}

/// The reply to an item, or its refusal.
/// Errors: one that may pass fails the whole request, which the client repeats.
pub(super) fn outcome<R>(result: Result<R, RpcError>) -> Result<(Option<R>, Option<wire::Refusal>), RpcError> {
    match result {
        Ok(reply) => Ok((Some(reply), None)),
        Err(error) if error.kind.is_passing() || error.kind == Kind::Fatal => Err(error),
        Err(refused) => Ok((None, Some(refused.into()))),
    }
}
