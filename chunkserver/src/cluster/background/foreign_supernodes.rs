//! Probes the known addresses for broken links, and for foreign supernodes: those of another names group.
//!
//! Other calls keep using one working supernode, so they may never reach a foreign one. The probe also tells a foreign
//! supernode that the cluster belongs to another group. That supernode then rejects clients.

use proto::error::RpcError;
use server::background::Step;

use crate::cluster::Leader;

pub(super) async fn probe(Leader { cluster, .. }: Leader) -> Result<Step, RpcError> {
    let request = cluster.ticket_rules_request().await?;
    tokio::join!(cluster.supernodes.find_foreign(&request), cluster.supernodes.find_unreachable());
    Ok(Step::Idle)
}
