//! The sizes of batches and pages, and the outcomes of the items of a batch.

use common::error::Kind;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use crate::context::Context;
use crate::core::refusal::Refusal;

pub(crate) fn check_count<T>(items: &[T]) -> Result<(), Refusal> {
    if (1..=ITEMS_PER_REQUEST_MAX).contains(&items.len()) {
        return Ok(());
    }
    Err(Refusal::invalid(
        ErrorCode::Invalid,
        format!("a request must have 1 to {ITEMS_PER_REQUEST_MAX} items, not {}", items.len()),
    ))
}

/// Converts the result of an item into either a reply or a refusal.
/// Errors: a transient or fatal error fails the whole request. The client retries transient errors.
pub(crate) fn split_outcome<R>(result: Result<R, RpcError>) -> Result<(Option<R>, Option<wire::Refusal>), RpcError> {
    match result {
        Ok(reply) => Ok((Some(reply), None)),
        Err(error) if error.kind.is_passing() || error.kind == Kind::Fatal => Err(error),
        Err(refused) => Ok((None, Some(refused.into()))),
    }
}

/// Like [`split_outcome`], for an upload. Its bucket or its cluster may be unavailable while those of the other items
/// are not. Such a refusal therefore fails only this item, if the client `repeats_singly`.
/// Errors: another supernode leads, or the request must wait as a whole, because of the load or a recall.
pub(crate) fn split_upload_outcome<R>(
    result: Result<R, RpcError>,
    repeats_singly: bool,
) -> Result<(Option<R>, Option<wire::Refusal>), RpcError> {
    match result {
        Err(error) if repeats_singly && matches!(error.kind, Kind::Retry | Kind::Stale) => {
            Ok((None, Some(error.into())))
        }
        result => split_outcome(result),
    }
}

/// Returns the page size: the requested one, capped at the configured limit.
/// Errors: `Invalid`: the requested size is 0, so the listing would never make progress.
pub(crate) fn page_limit(context: &Context, asked: Option<u32>) -> Result<usize, RpcError> {
    let most = context.config.limits.page_entries_max;
    match asked {
        Some(0) => Err(Refusal::invalid(ErrorCode::Limit, "the page size must be at least 1").into()),
        Some(asked) => Ok(asked.min(most) as usize),
        None => Ok(most as usize),
    }
}
