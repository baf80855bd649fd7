//! Pauses, stops or resumes a cluster's repair, rebalancing or scrubbing.

use proto::audit::v1::Record;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::registry::v1::RepairOrder;
use proto::registry::v1::cluster_order::Order;

use super::cluster_order;
use crate::context::call::Call;

pub(crate) async fn handle(call: Call, request: wire::SetRepairRequest) -> Result<wire::SetRepairReply, RpcError> {
    let order = RepairOrder {
        paused: request.paused,
        accept_losses: request.accept_losses,
        rebalance_paused: request.rebalance_paused,
        accept_unplanned: request.accept_unplanned,
        scrub_paused: request.scrub_paused,
        scrub_now: request.scrub_now,
        scrub_cancel: request.scrub_cancel,
        cancel_copies: request.cancel_copies,
    };
    let record = Record { target: format!("cluster:{}", request.cluster), ..Record::default() };
    cluster_order::execute(&call, &request.cluster, Order::Repair(order), "manage repair", Some(&record)).await?;
    call.trail.record(record);
    Ok(wire::SetRepairReply {})
}
