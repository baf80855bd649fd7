//! Retires the machines of `dbfs server` that were lost together with their cluster or site.

use std::time::Duration;

use client::Client;
use client::machines::{Machine, ServerRole};
use client::names::{GatewayState, Member, NodeOrder, Report, VotePolicy};
use proto::SUPERNODES;
use proto::error::ErrorCode;

use crate::commands::next_step::{POLL_PERIOD, is_silent};
use crate::context::Context;
use crate::output::failure::Failure;

/// How long the supernodes may take to move a vote between two orders.
const VOTE_WAIT_MAX: Duration = Duration::from_secs(20);

/// The machines of the lost `clusters` and of the lost `site` on which neither a supernode nor a gateway answers.
pub(super) fn find<'a>(report: &'a Report, clusters: &[&str], site: Option<&str>) -> Vec<&'a Machine> {
    let is_affected = |machine: &&Machine| {
        (clusters.contains(&machine.cluster.as_str()) && !may_be_third_voter(machine))
            || site.is_some_and(|site| has_own_site(report, machine, site))
    };
    report.machines.iter().filter(is_affected).filter(|machine| !runs(report, machine)).collect()
}

/// The status shows the site of a machine without a cluster only in its supernode.
fn has_own_site(report: &Report, machine: &Machine, site: &str) -> bool {
    machine.cluster.is_empty() && supernodes_on(report, machine).iter().any(|member| member.site == site)
}

/// Every invitation of release 0.4.0 has named a cluster, so that name does not tell where such a machine stands.
fn may_be_third_voter(machine: &Machine) -> bool {
    machine.roles.contains(&ServerRole::Supernode) && !machine.roles.contains(&ServerRole::Chunkserver)
}

fn runs(report: &Report, machine: &Machine) -> bool {
    let is_cut_off = |member: &Member| report.broken_links.iter().any(|link| link.from == member.name);
    let gateway = machine.gateway_name();
    supernodes_on(report, machine).into_iter().any(|member| !is_silent(member) || is_cut_off(member))
        || report.gateways.iter().any(|it| it.name == gateway && it.state == GatewayState::Live)
}

fn supernodes_on<'a>(report: &'a Report, machine: &Machine) -> Vec<&'a Member> {
    report.names.members.iter().filter(|member| member.host == machine.name).collect()
}

/// Retires the supernodes of `machines`, and revokes the machines' keys and logins.
pub(super) async fn retire(
    context: &Context,
    client: &Client,
    report: &Report,
    machines: &[&Machine],
) -> Result<(), Failure> {
    for machine in machines {
        for member in supernodes_on(report, machine) {
            if member.vote_policy != VotePolicy::Retired {
                retire_supernode(context, client, member).await?;
            }
        }
        client.machines().remove(&machine.name).await?;
    }
    if machines.iter().any(|machine| machine.roles.contains(&ServerRole::Supernode)) {
        let advice = "the machines' disks may hold the CA's key: erase them, or replace the CA with `dbfs cert rotate`";
        context.console.note(advice);
    }
    Ok(())
}

async fn retire_supernode(context: &Context, client: &Client, member: &Member) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    let order = NodeOrder::Decommission { accept_loss: true, revoke: false };
    let began = clock.now();
    while let Err(error) = client.clusters().order_node(SUPERNODES, member.node, order, false).await {
        let failure = Failure::from(error);
        if failure.code != ErrorCode::NodeNeeded || clock.now().since(began) >= VOTE_WAIT_MAX {
            return Err(failure);
        }
        clock.sleep(POLL_PERIOD).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use client::names::Replication;

    use super::*;
    use crate::fixture::installation;

    #[test]
    fn machine_is_lost_only_if_it_belongs_to_the_cluster_and_nothing_on_it_answers() {
        let mut report = installation();
        for (name, cluster) in [("silent", "alpha"), ("supernode", "alpha"), ("web", "alpha"), ("other", "beta")] {
            report.machines.push(Machine { name: name.into(), cluster: cluster.into(), ..Machine::default() });
        }
        report.names.members[0].host = "silent".into();
        report.names.members[0].replication = Replication::Silent;
        report.names.members[1].host = "supernode".into();
        let gateway =
            proto::gateway::v1::GatewayStatus { name: "web-gateway".into(), live: true, ..Default::default() };
        report.gateways.push(gateway.into());
        assert_eq!(
            Vec::from_iter(find(&report, &["alpha"], None).iter().map(|machine| machine.name.as_str())),
            ["silent"]
        );
    }

    #[test]
    fn silent_supernode_without_chunk_disks_is_not_lost_with_a_cluster() {
        let mut report = installation();
        let roles = vec![ServerRole::Supernode];
        report.machines.push(Machine { name: "third".into(), cluster: "alpha".into(), roles, ..Machine::default() });
        report.names.members[0].host = "third".into();
        report.names.members[0].replication = Replication::Silent;
        assert!(find(&report, &["alpha"], None).is_empty());
        report.machines[0].roles.push(ServerRole::Chunkserver);
        assert_eq!(find(&report, &["alpha"], None).len(), 1);
    }

    #[test]
    fn silent_supernode_is_lost_only_with_its_own_site() {
        let mut report = installation();
        let roles = vec![ServerRole::Supernode];
        report.machines.push(Machine { name: "small".into(), roles, ..Machine::default() });
        report.names.members[0].host = "small".into();
        report.names.members[0].site = "lyon".into();
        let count = |report: &Report, site| find(report, &["alpha"], site).len();
        assert_eq!(count(&report, Some("lyon")), 0);
        report.names.members[0].replication = Replication::Silent;
        assert_eq!([Some("lyon"), Some("paris"), None].map(|site| count(&report, site)), [1, 0, 0]);
        report.machines[0].cluster = "alpha".into();
        assert_eq!(count(&report, Some("lyon")), 0);
    }
}
