//! Keeps the search index up to date with the tables, on every supernode.

use std::sync::Arc;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use server::background::Step;

use crate::context::Context;
use crate::model::search::index::{Error, Progress};

pub(crate) async fn update(context: Arc<Context>) -> Result<Step, RpcError> {
    // Do not update the index on a nearly full disk, because the disk reserve is for the Raft log only (P11).
    if context.group.check_space().is_err() {
        return Ok(Step::Idle);
    }
    let index = Arc::clone(&context.search_index);
    let outcome = context
        .scan_local(move |tables| match index.update(tables) {
            Err(Error::Tables(error)) => Err(error.into()),
            outcome => Ok(outcome),
        })
        .await?;
    context.metrics.search_index_ready.set(matches!(outcome, Ok(Progress::Behind | Progress::Current)).into());
    match outcome {
        Ok(Progress::Building | Progress::Behind) => Ok(Step::More),
        Ok(Progress::Current) => Ok(Step::Idle),
        Err(error @ Error::Outdated) => {
            tracing::info!(%error, "rebuilding the search index");
            Ok(Step::More)
        }
        Err(error) => Err(RpcError::new(Kind::Retry, ErrorCode::Internal, format!("{error}; rebuilding it"))),
    }
}
