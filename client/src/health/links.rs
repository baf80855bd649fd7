//! The problems of servers that half work: broken links and hung disks.
//!
//! One fault breaks many links. The process with the most broken links is the likely cause, so one sentence names it
//! and covers all its links. That repeats until no link is left.

use std::collections::{BTreeMap, BTreeSet};

use super::{CHECK_SERVER, Health, NO_LEADER, Problem, START_OR_RETIRE};
use crate::names::{BrokenLink, LinkPort, ProcessKind, Report};

const CHECK_NETWORK: &str = "allow these connections in the firewalls, and check the routes and `advertise` addresses; \
                             `dbfs doctor` tests every address from the machine on which it runs";
const REPAIR_LINKS: &str = "it runs, so repair its broken links instead of restarting or retiring it";
const CHECK_DISK: &str =
    "check the disk under its `data_dir` and the kernel's log; stop the server if the disk has failed";
/// The number of peers that one list in a sentence names.
const NAMED_MAX: usize = 5;

/// Adds the problems, and corrects those in `found` that treat a running server as stopped.
pub(super) fn check(report: &Report, found: &mut Vec<Problem>) {
    let control = report.broken_links.iter().filter(|it| it.port == LinkPort::Control && !is_own(it));
    let running: BTreeSet<String> = control.flat_map(|link| [source(link) + " ", target(link) + " "]).collect();
    for problem in found.iter_mut() {
        if problem.text == NO_LEADER && !report.answering_supernodes.is_empty() {
            problem.text = describe_missing_leader(report);
        } else if [CHECK_SERVER, START_OR_RETIRE].contains(&problem.fix)
            && running.iter().any(|server| problem.text.starts_with(server))
        {
            problem.fix = REPAIR_LINKS;
        }
    }
    for port in [LinkPort::Control, LinkPort::Data] {
        let links = report.broken_links.iter().filter(|link| link.port == port && !is_own(link));
        fold(links.collect(), Health::Degraded, found);
    }
    // The health of the installation does not depend on the machine that asks.
    fold(report.broken_links.iter().filter(|link| is_own(link)).collect(), Health::Healthy, found);
    for server in &report.stalled_servers {
        found.push(Problem::new(Health::Degraded, format!("the metadata disk of {server} hangs"), CHECK_DISK));
    }
}

fn describe_missing_leader(report: &Report) -> String {
    let voters = report.names.members.iter().filter(|member| member.voter);
    let (answering, silent): (Vec<_>, Vec<_>) = voters.partition(|it| report.answering_supernodes.contains(&it.node));
    if answering.len() > silent.len() {
        return "the group of supernodes has no leader, although a majority of them answers this client".to_owned();
    }
    let silent = list(silent.iter().map(|member| format!("{} at {}", member.name, member.control)));
    let latest = report.names.members.iter().filter(|member| report.latest_supernodes.contains(&member.node));
    let hosts = BTreeSet::from_iter(latest.map(|member| member.host.as_str()));
    let machine = match Vec::from_iter(hosts).join(" or ").replace(char::is_control, " ") {
        hosts if hosts.is_empty() => "a machine with a surviving supernode".to_owned(),
        hosts => format!("machine {hosts}, which has the latest log"),
    };
    format!(
        "the group of supernodes has no leader that this client can reach, and there is no answer from {silent}: \
         either a majority is down, or this client is cut off together with a minority. If the majority is permanently \
         lost, run `dbfs node recover` on {machine}"
    )
}

fn fold(mut links: Vec<&BrokenLink>, health: Health, found: &mut Vec<Problem>) {
    while let Some(suspect) = most_affected(&links) {
        let incoming: Vec<_> = links.extract_if(.., |link| target(link) == suspect).collect();
        let outgoing: Vec<_> = links.extract_if(.., |link| source(link) == suspect).collect();
        let mut faults = Vec::new();
        if let Some(link) = incoming.first() {
            let sources = list(incoming.iter().map(|link| link.from.clone()));
            faults.push(format!("cannot be reached at {} from {sources}", address(link)));
        }
        if !outgoing.is_empty() {
            let targets = list(outgoing.iter().map(|link| format!("{} at {}", link.to, address(link))));
            faults.push(format!("cannot connect to {targets}"));
        }
        let state = if incoming.is_empty() { "" } else { " runs, but" };
        let text = format!("{suspect}{state} {}: check firewalls and routes", faults.join(", and "));
        found.push(Problem::new(health, text.replace(char::is_control, " "), CHECK_NETWORK));
    }
}

/// The process with the most links. In a tie, the one with the most outgoing links.
fn most_affected(links: &[&BrokenLink]) -> Option<String> {
    let mut counts: BTreeMap<String, LinkCount> = BTreeMap::new();
    for link in links {
        counts.entry(target(link)).or_default().total += 1;
        let count = counts.entry(source(link)).or_default();
        count.total += 1;
        count.outgoing += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| (count.total, count.outgoing)).map(|(process, _)| process)
}

#[derive(Default)]
struct LinkCount {
    total: usize,
    outgoing: usize,
}

fn is_own(link: &BrokenLink) -> bool {
    link.from_kind == ProcessKind::Client
}

fn source(link: &BrokenLink) -> String {
    link.from_kind.describe(&link.from, link.from_cluster.as_deref())
}

fn target(link: &BrokenLink) -> String {
    link.to_kind.describe(&link.to, link.to_cluster.as_deref())
}

fn address(link: &BrokenLink) -> String {
    match link.port {
        LinkPort::Control => link.address.clone(),
        LinkPort::Data => format!("{} (data port)", link.address),
    }
}

/// Formats `a, b and c`, or `a, b and 7 more`.
fn list(mut items: impl Iterator<Item = String>) -> String {
    let mut named: Vec<String> = items.by_ref().take(NAMED_MAX).collect();
    let last = match items.count() {
        0 => named.pop().unwrap_or_default(),
        more => format!("{more} more"),
    };
    if named.is_empty() { last } else { format!("{} and {last}", named.join(", ")) }
}

#[cfg(test)]
mod tests {
    use common::ids::NodeId;

    use super::*;
    use crate::health::fixture::installation;
    use crate::names::NodeState;

    fn report(pairs: &[[u32; 2]]) -> Report {
        let links = pairs.iter().map(|[from, to]| BrokenLink {
            from: format!("alpha-{from}"),
            from_kind: ProcessKind::Node,
            from_cluster: Some("alpha".to_owned()),
            to: format!("alpha-{to}"),
            to_kind: ProcessKind::Node,
            to_cluster: Some("alpha".to_owned()),
            address: format!("h{to}:1"),
            port: LinkPort::Control,
        });
        Report { broken_links: links.collect(), ..installation() }
    }

    #[test]
    fn links_of_one_server_are_folded_into_one_sentence() {
        let cases = [
            (vec![[2, 3]], "cannot connect to alpha-3 at h3:1"),
            (vec![[1, 2], [3, 2]], "runs, but cannot be reached at h2:1 from alpha-1 and alpha-3"),
            (
                vec![[1, 2], [3, 2], [2, 1], [2, 3]],
                "runs, but cannot be reached at h2:1 from alpha-1 and alpha-3, and cannot connect to alpha-1 at h1:1 \
                 and alpha-3 at h3:1",
            ),
            (
                (3..10).map(|from| [from, 2]).collect(),
                "runs, but cannot be reached at h2:1 from alpha-3, alpha-4, alpha-5, alpha-6, alpha-7 and 2 more",
            ),
        ];
        for (pairs, fault) in cases {
            let text = format!("node alpha-2 of cluster alpha {fault}: check firewalls and routes");
            assert_eq!(report(&pairs).assess(), (Health::Degraded, vec![text]));
        }
        assert_eq!(report(&[[1, 2], [3, 4]]).problems().len(), 2);
    }

    #[test]
    fn link_of_the_client_is_listed_without_degrading_the_health() {
        let mut report = report(&[[1, 2]]);
        report.broken_links[0].from_kind = ProcessKind::Client;
        let text = "this client cannot connect to alpha-2 at h2:1: check firewalls and routes";
        assert_eq!(report.assess(), (Health::Healthy, vec![text.to_owned()]));
    }

    #[test]
    fn isolated_node_is_not_recommended_for_retirement() {
        let mut report = report(&[[2, 1]]);
        report.clusters[0].nodes[0].state = NodeState::Dead;
        report.clusters[0].nodes[2].state = NodeState::Dead;
        report.stalled_servers.push("supernode supernode-1".to_owned());
        let fixes = Vec::from_iter(report.problems().iter().map(|problem| problem.fix));
        assert_eq!(fixes, [REPAIR_LINKS, START_OR_RETIRE, CHECK_NETWORK, CHECK_DISK]);
    }

    #[test]
    fn minority_does_not_claim_that_the_other_servers_are_down() {
        let mut report = report(&[]);
        report.names.leader = None;
        report.clusters[0].nodes[0].state = NodeState::Dead;
        report.answering_supernodes = vec![NodeId::new(1)];
        let (health, problems) = report.assess();
        assert_eq!((health, problems.len()), (Health::Unavailable, 2), "{problems:?}");
        assert!(problems[0].contains("supernode-2 at 127.0.0.1:7002 and supernode-3 at 127.0.0.1:7003: either"));
        assert!(problems[1].starts_with("the state of cluster alpha is unknown"));
        report.names.members[0].host = "beta1".to_owned();
        report.latest_supernodes = vec![NodeId::new(1)];
        assert!(report.problems()[0].text.contains("`dbfs node recover` on machine beta1,"));
        report.answering_supernodes.push(NodeId::new(3));
        assert!(report.problems()[0].text.ends_with("a majority of them answers this client"));
    }
}
