//! Asks the names group for the data that this node needs to validate tickets and grants: the time, the keys, and the
//! revoked logins ([`crate::node::NamesView`]).
//!
//! Every node fetches this data itself. Revocations therefore reach it, and stored data stays readable, even while its
//! cluster is electing a leader or has lost its quorum.

use std::sync::Arc;

use proto::error::RpcError;
use server::background::Step;

use crate::cluster::Cluster;

pub(crate) async fn run(cluster: Arc<Cluster>) {
    let period = cluster.config.timings.registry_period.get();
    cluster.periodic_loop("ticket_rules", period).run(|| fetch_rules(&cluster)).await;
}

async fn fetch_rules(cluster: &Cluster) -> Result<Step, RpcError> {
    if cluster.supernodes.is_empty() {
        return Ok(Step::Done);
    }
    let asked = cluster.clock.now();
    let request = cluster.ticket_rules_request().await?;
    let rules = cluster.supernodes.ticket_rules(&request, cluster.group.delay_allowance()).await?;
    let step = if rules.more || rules.names_timeline > cluster.names.timeline() { Step::More } else { Step::Idle };
    cluster.names.learn(asked, rules);
    Ok(step)
}
