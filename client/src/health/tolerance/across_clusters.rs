//! Finds whether a whole cluster or site may fail: the supernodes keep their quorum, and every file stays readable in
//! another cluster. As in the parent module, the result is a lower bound.

use std::time::Duration;

use common::human;

use super::{FaultTolerance, MayFail, Scenario, within_clusters};
use crate::health::sites::{advise_voters, clusters, describe_quorum_dependency, describe_sole_content, sites};
use crate::names::{ClusterState, DomainKind, FailureDomain, Member, NodeState, Report};

/// Copies that have waited for longer are behind, and not merely in progress.
const COPY_AGE_MAX: Duration = Duration::from_secs(60);

/// Why a failure may do harm.
struct Obstacle {
    reason: String,
    /// Empty if the operator can only wait, or if a problem of the status has the remedy.
    advice: String,
}

impl Obstacle {
    fn new(reason: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { reason: reason.into(), advice: advice.into() }
    }
}

impl Report {
    /// The largest single failure after which every file is readable and every remaining Raft group has a quorum.
    pub fn fault_tolerance(&self) -> FaultTolerance {
        let within = within_clusters(self);
        let exact = extend(self, within.clone(), "");
        let Some(copied) = finish_recent_copies(self) else { return exact };
        let once_copied = extend(&copied, within.clone(), "").may_fail;
        if once_copied <= exact.may_fail {
            return exact;
        }
        let domains = if once_copied == MayFail::Site { sites(self) } else { clusters(self) };
        let files: u64 = domains.iter().filter_map(|domain| domain.sole_replicated_files).sum();
        let reservation = format!(", except for {} still being copied", human::count(files, "file"));
        let reserved = extend(&copied, within, &reservation);
        FaultTolerance { may_fail: exact.may_fail, once_copied: Some(once_copied), ..reserved }
    }
}

/// The report as it will be once the copies in progress have arrived. `None` if there are none, or if one is late.
fn finish_recent_copies(report: &Report) -> Option<Report> {
    let replication = report.replication.as_ref().filter(|it| it.buckets_in_one_site.is_empty())?;
    replication.oldest_age.filter(|age| *age <= COPY_AGE_MAX)?;
    let mut copied = report.clone();
    for domain in &mut copied.failure_domains {
        let leaving = replication.routes.iter().filter(|route| {
            domain.clusters.contains(&route.source)
                && route.target.as_ref().is_some_and(|target| !domain.clusters.contains(target))
        });
        let in_progress: u64 = leaving.map(|route| route.files).sum();
        if domain.stores == Some(0)
            && domain.sole_files == domain.sole_replicated_files
            && domain.sole_files.is_some_and(|files| files <= in_progress)
        {
            domain.redundant = Some(true);
            domain.sole_files = Some(0);
            domain.sole_replicated_files = Some(0);
        }
    }
    Some(copied)
}

/// Extends `within`, which is the failure that every cluster survives by itself. `reservation` follows the claim that
/// every file has another copy.
fn extend(report: &Report, within: FaultTolerance, reservation: &str) -> FaultTolerance {
    let clusters = clusters(report);
    if clusters.len() < 2 || Scenario::new(report, MayFail::Machine).check_reports().is_err() {
        return within;
    }
    let sites = sites(report);
    let has_names = report.has_sites();
    let has_sites = has_names && sites.iter().filter(|site| !site.clusters.is_empty()).count() > 1;
    let of_clusters = find_obstacles(report, &clusters);
    if !has_sites && !of_clusters.is_empty() {
        return explain(within, "cluster", of_clusters);
    }
    let mut of_sites = find_obstacles(report, &sites);
    of_sites.extend(find_supernode_without_site(report, &sites));
    let claim = |may_fail, reason: &str, advice: &str| {
        let zones = if within.may_fail == MayFail::Zone { "; any one zone may fail too" } else { "" };
        let reason = format!("{reason}{reservation}{zones}");
        FaultTolerance { may_fail, once_copied: None, reason, advice: advice.to_owned() }
    };
    let of_any_cluster = |advice| claim(MayFail::Cluster, "every file has a copy in another cluster", advice);
    if !has_names {
        of_any_cluster("if clusters can fail together, give them one site with `dbfs cluster set NAME --site SITE`")
    } else if !has_sites {
        of_any_cluster("")
    } else if of_sites.is_empty() {
        claim(MayFail::Site, "every file has a copy in another site", "")
    } else if of_clusters.is_empty() {
        explain(of_any_cluster(""), "site", of_sites)
    } else {
        explain(within, "cluster or site", of_sites)
    }
}

/// Adds why no whole domain of the kind `extent` may fail.
fn explain(tolerance: FaultTolerance, extent: &str, obstacles: Vec<Obstacle>) -> FaultTolerance {
    let reasons = Vec::from_iter(obstacles.iter().map(|obstacle| obstacle.reason.as_str())).join(", and ");
    let mut reason = vec![tolerance.reason, format!("not a whole {extent}: {reasons}")];
    reason.retain(|part| !part.is_empty());
    let mut advice = vec![tolerance.advice];
    advice.extend(obstacles.into_iter().map(|obstacle| obstacle.advice));
    advice.retain(|part| !part.is_empty());
    let join = |parts: Vec<String>| parts.join("; ").replace(char::is_control, " ");
    FaultTolerance { may_fail: tolerance.may_fail, once_copied: None, reason: join(reason), advice: join(advice) }
}

/// Empty if any one of `domains` may fail.
fn find_obstacles(report: &Report, domains: &[&FailureDomain]) -> Vec<Obstacle> {
    if let Some(domain) = domains.iter().find(|domain| domain.shares_machines) {
        return vec![Obstacle::new(format!("{domain} shares machines with another cluster"), "")];
    }
    let quorum = check_quorum(report, domains);
    let content = check_copies(report).or_else(|| check_content(report, domains, quorum.is_none()));
    quorum.into_iter().chain(content).collect()
}

fn check_quorum(report: &Report, domains: &[&FailureDomain]) -> Option<Obstacle> {
    let critical = domains.iter().find(|domain| !domain.keeps_quorum);
    let depends_on_zone = report.quorum_dependency.as_ref().is_some_and(|it| it.kind == DomainKind::Zone);
    if let Some(reason) = describe_quorum_dependency(report).filter(|_| critical.is_some() || depends_on_zone) {
        return Some(Obstacle::new(reason, advise_voters(report)));
    }
    let reason = match critical {
        Some(domain) => format!("the supernodes that answer have no quorum without {domain}"),
        // A cluster includes a machine, and some supernodes run outside all clusters.
        None => {
            let machines = Scenario::new(report, MayFail::Machine);
            machines.check_voters("the supernodes", report.names.members.iter()).err()?
        }
    };
    Some(Obstacle::new(reason, ""))
}

/// Checks that the clusters can deliver the copies that the supernodes count on.
fn check_copies(report: &Report) -> Option<Obstacle> {
    let is_doubtful = |cluster: &&ClusterState| {
        cluster.repair.unreadable_chunks > 0
            || !cluster.unreadable_unknown_because.is_empty()
            || cluster.nodes.iter().any(|node| node.state == NodeState::Suspect)
            || report.losses.as_ref().is_some_and(|losses| losses.checking.contains(&cluster.name))
    };
    let cluster = report.clusters.iter().find(is_doubtful)?;
    Some(Obstacle::new(format!("some copies in cluster {} may be unreadable", cluster.name), ""))
}

fn check_content(report: &Report, domains: &[&FailureDomain], keeps_quorum: bool) -> Option<Obstacle> {
    let Some(replication) = &report.replication else {
        return Some(Obstacle::new("only an administrator's status considers the copies in other clusters", ""));
    };
    let exposed = domains.iter().filter(|domain| domain.redundant != Some(true));
    let worst = exposed.max_by_key(|domain| (domain.sole_replicated_files, domain.sole_files))?;
    let Some(content) = describe_sole_content(worst) else {
        return Some(Obstacle::new("the supernodes have not counted the copies yet", ""));
    };
    let reason = format!("{worst} has the only copy of {content}");
    if worst.sole_replicated_files != Some(0) {
        let advice = match replication.is_caught_up() {
            true => "spread the copies by repeating `dbfs bucket set NAME --clusters 2`, and check the bucket's place",
            false => "wait for the copies that are behind: see `dbfs replication status`",
        };
        return Some(Obstacle::new(reason, advice));
    }
    let advice = match worst.sole_files {
        Some(0) => "a store cannot span clusters, so back it up with `dbfs backup create`",
        _ => "replicate their buckets with `dbfs bucket set NAME --clusters 2`",
    };
    Some(match keeps_quorum && replication.replicated_buckets > 0 {
        true => Obstacle::new(format!("replicated buckets would stay readable, but {reason}"), advice),
        false => Obstacle::new(reason, advice),
    })
}

/// A machine of `dbfs server` without a site is a site of its own. Any other supernode could be in any site.
fn find_supernode_without_site(report: &Report, sites: &[&FailureDomain]) -> Option<Obstacle> {
    let is_placed = |member: &Member| {
        sites.iter().any(|site| site.supernodes.contains(&member.name))
            || report.machines.iter().any(|machine| machine.name == member.host)
    };
    if sites.iter().any(|site| site.shares_machines) {
        return None;
    }
    let member = report.names.members.iter().find(|member| member.voter && !is_placed(member))?;
    let reason = format!("the site of supernode {} is unknown", member.name);
    Some(Obstacle::new(reason, "set `supernode.site` in its configuration"))
}
