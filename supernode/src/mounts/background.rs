//! Forgets the mounts that have long been silent (P8).

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::model::mounts::registration;

const SILENT_MILLIS_MAX: u64 = 24 * 3600 * 1000;

pub(crate) async fn forget(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let (now, millis) = (context.now(), SILENT_MILLIS_MAX.max(context.config.timings.mount_lease.as_millis()));
    if context.read_local(move |tables| Ok(registration::silent(tables, now, millis, 1)?.is_empty())).await? {
        return Ok(Step::Idle);
    }
    let command = log::ChangeMounts { change: Some(Change::ForgetSilentMillis(millis)), ..Default::default() };
    context.propose_in(epoch, Command::ChangeMounts(command)).await?;
    Ok(Step::More)
}
