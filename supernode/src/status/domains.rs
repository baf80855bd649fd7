//! Computes the cost of losing each cluster and each site: votes of the supernodes, files and key-value stores.
//! The status and the metrics both show this result. Performs no I/O.
//!
//! The files are counted from the tables, so a new leader knows them without any report from a cluster that is down.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::ClusterId;
use common::site;
use common::spread::find_critical;
use proto::names::v1::{self as wire, DomainKind, GroupMember, MemberState};

use crate::context::memory::cluster_reports::{REPORT_AGE_MAX, ReportView};
use crate::model::clusters::cluster::{Cluster, ClusterNumber};
use crate::model::clusters::holders::Holdings;

/// A cluster as the leader sees it.
struct ClusterView<'a> {
    row: &'a Cluster,
    is_silent: bool,
    /// From its last report. Empty without one.
    nodes: Vec<&'a GroupMember>,
}

struct Layout<'a> {
    clusters: Vec<ClusterView<'a>>,
    supernodes: &'a [GroupMember],
    holdings: &'a Holdings,
}

/// Describes all sites and clusters, with the details for administrators.
pub(crate) fn describe(
    holdings: &Holdings,
    reports: &BTreeMap<ClusterId, ReportView>,
    supernodes: &[GroupMember],
) -> wire::FailureDomains {
    let mut clusters = Vec::new();
    for row in &holdings.clusters {
        let report = reports.get(&row.id);
        let nodes = report.into_iter().flat_map(|report| &report.status.nodes);
        clusters.push(ClusterView {
            row,
            is_silent: report.is_none_or(|it| it.age > REPORT_AGE_MAX || it.status.leader_node_id.is_none()),
            nodes: nodes.filter_map(|node| node.member.as_ref()).collect(),
        });
    }
    Layout { clusters, supernodes, holdings }.describe()
}

/// Leaves only whether an outage makes anything unreadable, because the rest changes with the uploads of others (P9).
pub(crate) fn hide_usage(described: &mut wire::FailureDomains) {
    for domain in &mut described.domains {
        domain.sole_content = None;
        domain.redundant = domain.redundant.filter(|_| domain.silent);
    }
}

impl ClusterView<'_> {
    fn belongs_to(&self, kind: DomainKind, name: &str) -> bool {
        match kind {
            DomainKind::Site => site::domain(&self.row.name, &self.row.site) == name,
            _ => self.row.name == name,
        }
    }
}

impl Layout<'_> {
    fn describe(&self) -> wire::FailureDomains {
        let rows = || self.clusters.iter().map(|cluster| cluster.row);
        let is_cluster = |name: &str| rows().any(|row| row.name == name && row.site.is_empty());
        let of_supernodes = self.supernodes.iter().map(|member| member.site.as_str()).filter(|name| !is_cluster(name));
        let named = rows().map(|row| row.site.as_str()).chain(of_supernodes);
        let sites = BTreeSet::from_iter(named.filter(|name| !name.is_empty()));
        let mut domains = Vec::from_iter(sites.into_iter().map(|name| self.describe_domain(DomainKind::Site, name)));
        domains.extend(rows().map(|row| self.describe_domain(DomainKind::Cluster, &row.name)));
        let quorum_dependency = self.find_quorum_dependency(&domains);
        wire::FailureDomains { domains, quorum_dependency, has_synchronous_buckets: false }
    }

    fn describe_domain(&self, kind: DomainKind, name: &str) -> wire::FailureDomain {
        let (inside, outside): (Vec<_>, Vec<_>) = self.clusters.iter().partition(|it| it.belongs_to(kind, name));
        let hosts = hosts_of(&inside);
        let shares_machines = !hosts.is_disjoint(&hosts_of(&outside));
        let is_site = kind == DomainKind::Site || inside.iter().all(|cluster| cluster.row.site.is_empty());
        let (own, others): (Vec<&GroupMember>, Vec<&GroupMember>) = self.supernodes.iter().partition(|member| {
            (is_site && member.site == name) || (!shares_machines && hosts.contains(member.host.as_str()))
        });
        let remaining_votes = others.iter().filter(|member| member.voter && answers(member)).count();
        let has_running_supernode = kind == DomainKind::Site && own.iter().any(|member| answers(member));
        let sole_content = self.count_sole_content(&inside, &outside);
        wire::FailureDomain {
            kind: kind.into(),
            name: name.to_owned(),
            clusters: inside.iter().map(|cluster| cluster.row.name.clone()).collect(),
            supernodes: own.iter().map(|member| member.name.clone()).collect(),
            voters: own.iter().filter(|member| member.voter).count() as u32,
            silent: inside.iter().all(|cluster| cluster.is_silent) && !has_running_supernode,
            shares_machines,
            keeps_quorum: !shares_machines && remaining_votes * 2 > self.voters().count(),
            redundant: sole_content
                .map(|content| content == wire::SoleContent::default() && outside.iter().any(|it| !it.is_silent)),
            sole_content,
        }
    }

    /// Counts the content of the clusters `inside` that has no intact copy in a reporting cluster `outside`.
    fn count_sole_content(
        &self,
        inside: &[&ClusterView<'_>],
        outside: &[&ClusterView<'_>],
    ) -> Option<wire::SoleContent> {
        let is_inside = |number: &ClusterNumber| inside.iter().any(|it| it.row.number == *number);
        let survives = |number: &ClusterNumber| outside.iter().any(|it| it.row.number == *number && !it.is_silent);
        let stores = self.holdings.stores.iter().filter(|number| is_inside(number)).count() as u64;
        let mut content = wire::SoleContent { stores, ..wire::SoleContent::default() };
        for total in self.holdings.totals.as_ref()? {
            if total.intact.iter().chain(&total.damaged).any(is_inside) && !total.intact.iter().any(survives) {
                content.files += total.versions;
                content.replicated_files += if total.is_replicated { total.versions } else { 0 };
            }
        }
        Some(content)
    }

    fn voters(&self) -> impl Iterator<Item = &GroupMember> + Clone {
        self.supernodes.iter().filter(|member| member.voter)
    }

    /// The domain whose loss would stop the supernodes although another cluster survives.
    fn find_quorum_dependency(&self, domains: &[wire::FailureDomain]) -> Option<wire::QuorumDependency> {
        // The machines of a silent cluster may be unknown.
        if self.clusters.len() < 2 || self.clusters.iter().any(|cluster| cluster.is_silent) {
            return None;
        }
        let total = self.voters().count();
        let is_critical = |domain: &&wire::FailureDomain| {
            domain.clusters.len() < self.clusters.len() && domain.voters as usize * 2 >= total
        };
        if let Some(domain) = domains.iter().find(is_critical) {
            let name = domain.name.clone();
            return Some(wire::QuorumDependency { kind: domain.kind, name, voters: domain.voters });
        }
        let zone = find_critical(self.voters().map(named_zone)).filter(|zone| !zone.name.is_empty())?;
        let mut nodes = self.clusters.iter().flat_map(|cluster| &cluster.nodes);
        nodes.any(|node| !["", zone.name].contains(&named_zone(node))).then(|| wire::QuorumDependency {
            kind: DomainKind::Zone.into(),
            name: zone.name.to_owned(),
            voters: zone.voters as u32,
        })
    }
}

fn hosts_of<'a>(clusters: &[&ClusterView<'a>]) -> BTreeSet<&'a str> {
    let nodes = clusters.iter().flat_map(|cluster| cluster.nodes.iter().copied());
    nodes.map(|node| node.host.as_str()).filter(|host| !host.is_empty()).collect()
}

fn answers(member: &GroupMember) -> bool {
    matches!(member.state(), MemberState::UpToDate | MemberState::CatchingUp)
}

/// Empty if the member has the default zone, which is its host.
fn named_zone(member: &GroupMember) -> &str {
    if member.zone == member.host { "" } else { &member.zone }
}

#[cfg(test)]
mod tests;
