//! Counts files and users for the metrics.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use server::background::Step;

use crate::context::Context;
use crate::model::clusters::holders::Holdings;
use crate::model::mounts::registration;
use crate::model::{delegations, totals};
use crate::space::view;

pub(crate) async fn count(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let mut census = context.scan_local(|tables| Ok(totals::usage_stats(tables)?)).await?;
    census.uploads_open += context.sessions.count(epoch);
    let now = context.now();
    (census.mounts, census.leases) =
        context.scan_local(move |tables| Ok(registration::count_live(tables, now)?)).await?;
    census.delegations = context.scan_local(|tables| Ok(delegations::table::count_by_kind(tables)?)).await?;
    let wall_millis = context.clock.wall().as_millis();
    census.snapshots =
        context.scan_local(move |tables| Ok(crate::snapshots::read::status(tables, wall_millis)?)).await?;
    census.space = context.scan_local(|tables| Ok(view::Rows::of_installation(tables)?)).await?.status(&context);
    census.holdings = context.read_local(|tables| Ok(Holdings::read(tables)?)).await?;
    *context.census.lock() = Some(census);
    Ok(Step::Idle)
}
