//! Ends the undo windows of dropped stores.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::model::buckets::dropped_store;

pub(crate) async fn expire(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let now = context.now();
    let window_millis = context.config.timings.trash_keep.as_millis();
    let has_work = move |tables: &Connection| {
        let stores = dropped_store::all(tables)?;
        let is_due_or_suspended =
            stores.iter().any(|it| matches!(it.due_in_millis(now, window_millis), None | Some(0)));
        Ok(is_due_or_suspended && dropped_store::may_expire(tables)?)
    };
    if context.read_local(has_work).await? {
        context.propose_in(epoch, Command::ExpireStores(log::ExpireStores { window_millis })).await?;
    }
    Ok(Step::Idle)
}
