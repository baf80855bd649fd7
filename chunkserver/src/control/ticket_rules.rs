//! Asks the names group for the data that this node needs to validate tickets and grants: the time, the keys, and the
//! revoked logins ([`crate::node::NamesView`]).
//!
//! Every node fetches this data itself. Revocations therefore reach it, and stored data stays readable, even while its
//! cluster is electing a leader or has lost its quorum.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use proto::error::RpcError;
use server::background::{PeriodicLoop, Step};

use crate::cluster::Cluster;

/// The period while the names group is quiet. An answer then still outlasts an election of that group.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

pub(crate) async fn run(cluster: Arc<Cluster>) {
    let period = cluster.config.timings.registry_period.get();
    let mut pace = cluster.periodic_loop("ticket_rules", period);
    loop {
        pace.set_period(period);
        let outcome = fetch_rules(&cluster, &mut pace).await;
        pace.pause(outcome, pending()).await;
    }
}

async fn fetch_rules(cluster: &Cluster, pace: &mut PeriodicLoop) -> Result<Step, RpcError> {
    if cluster.supernodes.is_empty() {
        return Ok(Step::Done);
    }
    let asked = cluster.clock.now();
    let request = cluster.ticket_rules_request().await?;
    let rules = cluster.ticket_rules(&request).await?;
    let step = if rules.more || rules.names_timeline > cluster.names.timeline() { Step::More } else { Step::Idle };
    if rules.unsettled_millis > 0 {
        pace.set_period(cluster.config.timings.registry_period.get().max(QUIET_PERIOD));
    }
    cluster.names.learn(asked, rules);
    Ok(step)
}
