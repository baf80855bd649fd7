//! Compares the addresses that gateways and clusters cannot connect to with the servers that run.

use std::sync::Arc;

use proto::error::RpcError;
use server::background::Step;

use crate::context::Context;
use crate::status::api::installation::group_status;
use crate::status::broken_links;

pub(crate) async fn check(context: Arc<Context>) -> Result<Step, RpcError> {
    let mut found = Vec::new();
    if context.group.epoch().is_some() {
        let clusters = broken_links::recent_reports(&context);
        let gateways = context.gateways.unreachable(context.clock.now());
        if !gateways.is_empty() || clusters.iter().any(|cluster| !cluster.unreachable_supernodes.is_empty()) {
            found = broken_links::of_callers(&group_status(&context), &clusters, &gateways);
        }
    }
    context.caller_links.record_check(found);
    Ok(Step::Idle)
}
