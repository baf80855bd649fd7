//! Trims the feeds.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::model::changes::trim::{Limits, plan};

pub(crate) async fn trim(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let limits = Limits {
        bytes_max: context.config.limits.change_feed_bytes_max.get(),
        keep: context.config.timings.change_feed_keep.get(),
    };
    let now = context.now();
    let Some(command) = context.scan_local(move |tables| Ok(plan(tables, limits, now)?)).await? else {
        return Ok(Step::Idle);
    };
    context.propose_in(epoch, Command::TrimChanges(command)).await?;
    Ok(Step::More)
}
