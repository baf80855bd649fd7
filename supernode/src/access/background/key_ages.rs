//! Dates the access keys of earlier releases, so that they also expire by the wall clock.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::model::access::expiry;

pub(crate) async fn date(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let undated = context.read(|tables| Ok(expiry::undated(tables)?)).await?;
    if undated.is_empty() {
        return Ok(Step::Done);
    }
    let wall_millis = context.clock.wall().as_millis();
    if undated.iter().all(|key| key.created_wall_millis > wall_millis) {
        return Ok(Step::Idle);
    }
    context.propose_in(epoch, Command::DateKeys(log::DateKeys { wall_millis })).await?;
    Ok(Step::More)
}
