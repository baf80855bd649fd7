//! Probes the known addresses for foreign supernodes: those of another names group.
//!
//! Other calls keep using one working supernode, so they may never reach a foreign one. The probe also tells a foreign
//! supernode that the cluster belongs to another group. That supernode then rejects clients.

use std::sync::Arc;

use proto::error::RpcError;
use server::background::Step;

use crate::cluster::Cluster;
use crate::cluster::leadership::Leadership;

pub(super) async fn probe((cluster, _): (Arc<Cluster>, Arc<Leadership>)) -> Result<Step, RpcError> {
    cluster.supernodes.find_foreign(&cluster.ticket_rules_request().await?).await;
    Ok(Step::Idle)
}
