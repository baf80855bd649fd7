//! Trims folded patches when they are due.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;
use server::background::Step;

use super::apply::next_to_trim;
use crate::context::Context;
use crate::model::patches::chain;

pub(crate) async fn trim(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.now();
    let bytes_max = context.patch_bytes_max();
    let plan = move |tables: &Connection| {
        let command = log::TrimPatches { is_urgent: chain::is_space_short(tables, bytes_max)? };
        Ok(next_to_trim(tables, now, command)?.map(|_| command))
    };
    let Some(command) = context.read_local(plan).await? else { return Ok(Step::Idle) };
    context.propose_in(epoch, Command::TrimPatches(command)).await?;
    context.trash_due.notify_one();
    Ok(Step::More)
}
