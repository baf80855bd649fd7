//! The problems of installations with several clusters: a silent site or cluster, and a quorum that depends on one.
//!
//! An outage silences many servers at once, and the last report of a silent cluster is out of date. One problem
//! therefore replaces all others of the site or cluster.

use std::collections::BTreeSet;

use common::{address, human};

use super::machines::answers;
use super::{CHECK_CLUSTER, Health, Problem, voters};
use crate::names::{ClusterState, DomainKind, FailureDomain, Member, Report};
use crate::status::QuorumDependency;

const SPREAD_VOTERS: &str = "spread the voters over three sites: see \"What may fail\" in \
                             docs/operate/nodes-and-disks.md";

impl Report {
    /// The problem that buckets are replicated, but unreadable without one site, cluster or zone that has most votes.
    ///
    /// If only an operator can end it, it leaves the health unchanged, because scripts wait for `healthy`.
    pub fn quorum_risk(&self) -> Option<Problem> {
        let place = format!(" {}: ", self.risky_dependency()?.name);
        // If the present members allow a better spread, the problem of the voters has the remedy.
        if let Some(avoidable) = voters::check_supernodes(self).filter(|problem| problem.text.contains(&place)) {
            return Some(avoidable);
        }
        let cause = describe_quorum_dependency(self)?;
        let text = format!("{cause}, so even replicated buckets are unreadable without it: {}", advise_voters(self));
        Some(Problem::new(Health::Healthy, text.replace(char::is_control, " "), SPREAD_VOTERS))
    }

    /// The subject of [`Report::quorum_risk`], for example `site paris`.
    pub fn single_point_of_failure(&self) -> Option<String> {
        let dependency = self.risky_dependency()?;
        Some(format!("{} {}", dependency.kind, dependency.name).replace(char::is_control, " "))
    }

    fn risky_dependency(&self) -> Option<&QuorumDependency> {
        self.replication.as_ref().filter(|status| status.replicated_buckets > 0)?;
        self.quorum_dependency.as_ref()
    }
}

pub(super) fn describe_quorum_dependency(report: &Report) -> Option<String> {
    let dependency = report.quorum_dependency.as_ref()?;
    let total = report.names.members.iter().filter(|member| member.voter).count();
    Some(format!(
        "the quorum of the supernodes needs {} {} ({} of {total} voters)",
        dependency.kind, dependency.name, dependency.voters
    ))
}

/// The next step towards a quorum that survives the loss of any site.
pub(super) fn advise_voters(report: &Report) -> String {
    let kind = report.quorum_dependency.as_ref().map_or(DomainKind::Site, |dependency| dependency.kind);
    let peers = match kind {
        DomainKind::Site => sites(report),
        _ => clusters(report),
    };
    let placed: usize = peers.iter().map(|domain| domain.supernodes.len()).sum();
    let elsewhere = report.names.members.len().saturating_sub(placed);
    let places = peers.iter().filter(|domain| !domain.supernodes.is_empty()).count() + elsewhere;
    let without_supernode = peers.iter().find(|domain| domain.supernodes.is_empty());
    let how = |place: &str| match report.machines.is_empty() {
        true => "and set its `supernode.site`".to_owned(),
        false => format!("with `dbfs invite --roles supernode{place}`"),
    };
    // The votes spread over sites, and not over the clusters of one site.
    let is_inside_site = report.quorum_dependency.as_ref().is_some_and(|dependency| {
        let has_site = |cluster: &ClusterState| cluster.name == dependency.name && !cluster.site.is_empty();
        kind == DomainKind::Cluster && report.clusters.iter().any(has_site)
    });
    match without_supernode {
        _ if kind == DomainKind::Zone => format!("add a supernode in a third zone {}", how("")),
        _ if places >= 3 && is_inside_site => {
            "give a supernode elsewhere a vote with `dbfs cluster add-voter supernodes NAME`".to_owned()
        }
        _ if places >= 3 => {
            "wait for the votes to move, or check `supernode.voters` and any `dbfs cluster remove-voter`".to_owned()
        }
        Some(domain) => {
            let place = format!(" --{} {}", domain.kind, domain.name);
            format!("{domain} has no supernode, so add one there {}", how(&place))
        }
        None => format!("add a third voter outside both {kind}s {}", how("")),
    }
}

pub(super) fn clusters(report: &Report) -> Vec<&FailureDomain> {
    report.failure_domains.iter().filter(|domain| domain.kind == DomainKind::Cluster).collect()
}

/// The named sites, and the clusters that count as sites of their own.
pub(super) fn sites(report: &Report) -> Vec<&FailureDomain> {
    let named = Vec::from_iter(report.failure_domains.iter().filter(|domain| domain.kind == DomainKind::Site));
    let mut alone = clusters(report);
    alone.retain(|cluster| named.iter().all(|site| !site.clusters.contains(&cluster.name)));
    [named, alone].concat()
}

/// Lists the content that only `domain` has, such as `3 unreplicated files and 1 key-value store`. `None` if there is
/// none, or if the report has no counts.
pub(super) fn describe_sole_content(domain: &FailureDomain) -> Option<String> {
    let replicated = domain.sole_replicated_files?;
    let unreplicated = domain.sole_files?.saturating_sub(replicated);
    let stores = domain.stores?;
    let parts = [
        (replicated > 0).then(|| format!("{} of replicated buckets", human::count(replicated, "file"))),
        (unreplicated > 0).then(|| human::count(unreplicated, "unreplicated file")),
        (stores > 0).then(|| human::count(stores, "key-value store")),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    (!parts.is_empty()).then(|| parts.join(" and "))
}

/// Puts the outages and the risk to the quorum first, and removes the problems that they explain.
pub(super) fn check(report: &Report, found: &mut Vec<Problem>) {
    let mut outages = Vec::new();
    for domain in report.outages() {
        let subjects = explained_subjects(report, domain);
        found.retain(|problem| !subjects.iter().any(|subject| problem.text.starts_with(subject)));
        outages.push(describe_outage(report, domain));
    }
    let risk = report.quorum_risk();
    found.retain(|problem| Some(problem) != risk.as_ref());
    found.splice(..0, outages.into_iter().chain(risk));
}

fn silent_supernodes<'a>(report: &'a Report, domain: &FailureDomain) -> Vec<&'a Member> {
    report.names.members.iter().filter(|it| domain.supernodes.contains(&it.name) && !answers(it)).collect()
}

/// The text prefixes of the problems that the outage of `domain` explains.
fn explained_subjects(report: &Report, domain: &FailureDomain) -> Vec<String> {
    let mut subjects = Vec::new();
    let mut hosts = BTreeSet::new();
    for member in silent_supernodes(report, domain) {
        subjects.push(format!("supernode {} ", member.name));
        hosts.insert(member.host.as_str());
    }
    let clusters = report.clusters.iter().filter(|cluster| domain.clusters.contains(&cluster.name));
    // A new leader of the supernodes knows only the addresses of a silent cluster's nodes.
    let mut addresses = BTreeSet::new();
    for member in clusters.flat_map(|cluster| &cluster.nodes).map(|node| &node.member) {
        hosts.insert(member.host.as_str());
        if member.host.is_empty() {
            addresses.extend(address::parse(&member.control).ok().map(|(host, _)| host.trim_matches(['[', ']'])));
        }
    }
    for machine in &report.machines {
        if hosts.contains(machine.name.as_str()) || addresses.contains(machine.address.trim_matches(['[', ']'])) {
            subjects.push(format!("machine {} does not answer", machine.name));
            subjects.push(format!("gateway {} ", machine.gateway_name()));
        }
    }
    subjects
}

fn describe_outage(report: &Report, domain: &FailureDomain) -> Problem {
    let (health, effect) = match (domain.redundant, describe_sole_content(domain)) {
        (Some(true), _) => (Health::Degraded, "all its files are readable in other clusters".to_owned()),
        (_, Some(content)) => (Health::Unavailable, format!("no reporting cluster has a copy of {content}")),
        (Some(false), None) => (Health::Unavailable, "some of its data has no copy in a reporting cluster".to_owned()),
        (None, None) => (Health::Unavailable, "it is not known yet whether its files have other copies".to_owned()),
    };
    let writes = if report.has_synchronous_buckets { "; synchronous buckets that need it refuse writes" } else { "" };
    let option = if domain.kind == DomainKind::Site { "--site " } else { "" };
    let text = format!(
        "{}: {effect}{writes}; start or reconnect it, or if it is lost, run `dbfs cluster retire {option}{}`",
        describe_silence(report, domain),
        domain.name
    );
    Problem::new(health, text.replace(char::is_control, " "), CHECK_CLUSTER)
}

/// For example `site lyon (cluster beta, 1 silent supernode) has not reported for 20s`.
fn describe_silence(report: &Report, domain: &FailureDomain) -> String {
    let mut parts = Vec::new();
    if domain.kind == DomainKind::Site {
        parts.extend(domain.clusters.iter().map(|name| format!("cluster {name}")));
    }
    let silent = silent_supernodes(report, domain).len();
    if silent > 0 {
        parts.push(human::count(silent as u64, "silent supernode"));
    }
    let members = if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) };
    let clusters = report.clusters.iter().filter(|cluster| domain.clusters.contains(&cluster.name));
    match clusters.filter_map(|cluster| cluster.report_age).min() {
        Some(age) => format!("{domain}{members} has not reported for {}", human::span(age)),
        None => format!("{domain}{members} has not reported to the supernode that answers"),
    }
}

#[cfg(test)]
mod tests;
