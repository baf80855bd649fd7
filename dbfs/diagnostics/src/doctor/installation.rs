//! Checks an installation from a client: reads its status and connects to each server address.

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use client::health::{Health, MayFail, Problem, members};
use client::names::{DiskInfo, Durability, Member, Replication, Report};
use common::address::is_loopback;
use install::cert::probe::probe_servers;

use super::certificates::Renewal;
use super::finding::{Finding, State};
use super::{endpoints, servers, sso};

/// An average fsync latency above this slows down every upload.
const SYNC_MAX: Duration = Duration::from_millis(100);

pub(super) async fn check(context: &Context) -> Result<Vec<Finding>, Failure> {
    let target = context.target(None)?;
    let connection = context.connection_without_quorum().await?;
    let report = connection.client.monitoring().report().await?;
    let mut findings = check_report(&report);
    findings.extend(endpoints::probe(context, &report).await);
    if report.names.leader.is_some() {
        findings.extend(sso::check_installation(&connection.client).await);
    }
    let renewal = Renewal::of_installation(&report);
    let excused = report.excused_processes();
    let mut installation = report;
    let is_expected = |it: &Member| it.replication == Replication::UpToDate || !excused.contains(&it.name);
    installation.names.members.retain(is_expected);
    installation.clusters.iter_mut().for_each(|cluster| cluster.nodes.retain(|node| is_expected(&node.member)));
    let reaching = probe_servers(context, &target.ca_pem, &installation);
    let comparing = servers::compare(context, &target.ca_pem, &installation);
    let (reached, compared, keys) =
        tokio::try_join!(reaching, comparing, super::encryption::compare(context, &installation))?;
    findings.extend(compared.into_iter().chain(keys));
    if reached.unreachable.is_empty() {
        let text = format!("all {} addresses of the running servers can be reached from here", reached.addresses);
        findings.push(Finding::ok(text));
    }
    let remedy = "check that the server is running, the address that it advertises, and any firewalls";
    findings.extend(reached.unreachable.into_iter().map(|text| Finding::problem(text, remedy)));
    let expiring = reached.expiring.into_iter();
    findings.extend(expiring.map(|text| Finding::problem(text, renewal.fix())));
    Ok(findings)
}

/// Derives findings from the status of an installation.
fn check_report(report: &Report) -> Vec<Finding> {
    // This risk leaves the installation healthy, but defeats the replication that an administrator has asked for.
    let quorum_risk = report.quorum_risk();
    let finding = |problem: Problem| match problem.health {
        Health::Healthy if quorum_risk.as_ref() != Some(&problem) => Finding::hint(problem.text, problem.fix),
        Health::Healthy | Health::Degraded | Health::Unavailable => Finding::problem(problem.text, problem.fix),
    };
    let mut found: Vec<Finding> = report.problems().into_iter().map(finding).collect();
    if found.iter().all(|finding| finding.state != State::Problem) {
        found.push(Finding::ok("the installation is healthy"));
    }
    // Only the leader knows which members answer, and only it has the reports of the clusters.
    if report.names.leader.is_none() {
        return found;
    }
    found.push(check_fault_tolerance(report));
    found.extend(check_quorum_margin("the supernodes", report.names.members.iter()));
    if report.buckets_with_one_copy > 0 {
        let buckets = human::count(report.buckets_with_one_copy, "bucket");
        let text = format!("{buckets} with a single copy of each file: the loss of one disk loses files");
        found.push(Finding::hint(text, "`dbfs bucket set NAME --copies 2` protects later uploads"));
    }
    for cluster in report.clusters_outside_outages() {
        found.extend(check_quorum_margin(
            &format!("cluster {}", cluster.name),
            cluster.nodes.iter().map(|node| &node.member),
        ));
        found.extend(check_replica_spread(&cluster.name, cluster.durability, cluster.misplaced_chunks));
        let disks = cluster.nodes.iter().flat_map(|node| node.disks.iter().map(|disk| (&node.member.name, disk)));
        found.extend(disks.filter_map(|(node, disk)| check_disk(node, disk)));
    }
    let is_remote = |local: &Member, other: &Member| {
        !other.host.is_empty() && other.host != local.host && !is_loopback(&other.control)
    };
    for (member, _) in members(report).filter(|(member, _)| is_loopback(&member.control)) {
        if members(report).any(|(other, _)| is_remote(member, other)) {
            let text = format!("{} advertises {}, which only its own machine can reach", member.name, member.control);
            let setting = if report.machines.is_empty() { "`advertise`" } else { "`dbfs server --address`" };
            found.push(Finding::problem(text, format!("set {setting} to an address that the others can reach")));
        }
    }
    found
}

/// A small installation is a hint. A fault that lowers the tolerance is reported as a separate problem.
fn check_fault_tolerance(report: &Report) -> Finding {
    let mut tolerance = report.fault_tolerance();
    let advice = std::mem::take(&mut tolerance.advice);
    let text = format!("may fail: {tolerance}");
    match advice.as_str() {
        "" if tolerance.may_fail >= MayFail::Machine => Finding::ok(text),
        "" => Finding::hint(text, "see \"What may fail\" in docs/operate/nodes-and-disks.md"),
        advice => Finding::hint(text, advice),
    }
}

/// Reports how many more voter failures a group can tolerate. [`check_fault_tolerance`] covers a single voter.
fn check_quorum_margin<'a>(group: &str, members: impl Iterator<Item = &'a Member>) -> Option<Finding> {
    let voters: Vec<_> = members.filter(|member| member.voter).collect();
    let answering = voters.iter().filter(|member| member.replication == Replication::UpToDate).count();
    Some(match answering.checked_sub(voters.len() / 2 + 1) {
        None => Finding::problem(
            format!("{answering} of {} voters of {group} answer: no majority", voters.len()),
            "start the other voters; their data is still on disk",
        ),
        Some(0) if voters.len() > 1 => Finding::problem(
            format!("{answering} of {} voters of {group} answer: another failure would lose the quorum", voters.len()),
            "start, reconnect or replace the other voters; `dbfs node ls` lists them",
        ),
        Some(0) => return None,
        Some(more) => Finding::ok(format!("{group} can lose {more} more of the voters")),
    })
}

/// Confirms that the copies of each chunk are on different machines. `durability` describes new uploads, and
/// `misplaced_chunks` describes stored chunks. [`check_fault_tolerance`] reports the opposite case.
fn check_replica_spread(name: &str, durability: Durability, misplaced_chunks: Option<u64>) -> Option<Finding> {
    let zones = if durability.zones > 1 { "zones" } else { "machines" };
    (durability.hosts > 1 && misplaced_chunks == Some(0))
        .then(|| Finding::ok(format!("the copies of a chunk of cluster {name} are on different {zones}")))
}

fn check_disk(node: &str, disk: &DiskInfo) -> Option<Finding> {
    let name = format!("disk {} of node {node}", disk.path);
    let sync = Duration::from_micros(disk.sync_micros);
    if sync > SYNC_MAX {
        let text = format!("{name} takes {} to make data durable", human::span(sync));
        return Some(Finding::hint(text, "check the disk and other load on it"));
    }
    let is_nearly_full = disk.capacity.get() > 0 && disk.free.get() < disk.capacity.get() / 5;
    is_nearly_full
        .then(|| Finding::hint(format!("{name} has only {} left", disk.free), "add disks or nodes, or delete files"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(at: u64, replication: Replication) -> Member {
        Member {
            node: common::ids::NodeId::new(at),
            name: format!("s{at}"),
            control: format!("10.0.0.{at}:7001"),
            data: String::new(),
            host: format!("h{at}"),
            zone: String::new(),
            site: String::new(),
            voter: true,
            replication,
            silent_for: None,
            lag_entries: None,
            vote_policy: client::names::VotePolicy::Automatic,
            needed_because: String::new(),
        }
    }

    #[test]
    fn spread_check_passes_only_if_no_chunk_is_misplaced() {
        let durability = Durability { copies: 2, reduced: false, hosts: 2, zones: 2 };
        let state = |misplaced| check_replica_spread("alpha", durability, misplaced).map(|finding| finding.state);
        assert_eq!([Some(0), None, Some(5)].map(state), [Some(State::Ok), None, None]);
    }

    #[test]
    fn group_that_cannot_lose_a_voter_is_reported() {
        use Replication::{Silent, UpToDate};
        let state = |members: &[Replication]| {
            let members: Vec<_> = (1..).zip(members).map(|(at, replication)| voter(at, *replication)).collect();
            check_quorum_margin("a group", members.iter()).map(|finding| finding.state)
        };
        assert_eq!(state(&[UpToDate, UpToDate, UpToDate]), Some(State::Ok));
        assert_eq!(state(&[UpToDate, UpToDate, Silent]), Some(State::Problem));
        assert_eq!(state(&[UpToDate, Silent, Silent]), Some(State::Problem));
        assert_eq!(state(&[UpToDate]), None);
    }
}
