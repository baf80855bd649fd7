//! Reports voters that depend on one site, host or zone although the members allow better, and clusters with too few
//! voters for the two failures that a bucket promises to survive.
//!
//! Only a condition that the servers correct by themselves lowers the health, so waiting for `healthy` always ends.

use common::human;
use common::spread::{Concentration, Location, SiteRank, find_critical};

use super::{Health, Problem};
use crate::model::REPORT_AGE_MAX;
use crate::names::{ClusterState, Member, NodeState, Replication, Report, Safety, VotePolicy};

pub(super) fn check(report: &Report, found: &mut Vec<Problem>) {
    found.extend(check_supernodes(report));
    let is_recent = |cluster: &&ClusterState| cluster.report_age.is_some_and(|age| age <= REPORT_AGE_MAX);
    for cluster in report.clusters.iter().filter(is_recent) {
        let safety = report.safety_of(&cluster.name);
        let group = format!("cluster {}", cluster.name);
        found.extend(Electorate::of_cluster(cluster).check_spread(&group, cluster.voters_wanted));
        found.extend(check_promise(cluster, &safety));
        for (store, shards) in &safety.misplaced_shards {
            let shards = human::count(*shards, "shard");
            let text = format!("store {store} has {shards} with a majority of the replicas on one host or in one zone");
            found.push(match cluster.balance.paused {
                true => Problem::new(Health::Healthy, text, "`dbfs rebalance start` lets the replicas move"),
                false => Problem::new(Health::Degraded, text, "wait for the moves: see `dbfs kv info STORE`"),
            });
        }
    }
}

pub(super) fn check_supernodes(report: &Report) -> Option<Problem> {
    Electorate::of_supernodes(report).check_spread("the supernodes", report.names.voters_wanted)
}

/// The voters of a group, and the members that could vote.
struct Electorate<'a> {
    voters: Vec<Location<'a>>,
    /// Voters come first, so that a search for a better set begins where the servers' search does.
    available: Vec<&'a Member>,
    site_rank: SiteRank,
}

impl<'a> Electorate<'a> {
    fn new(
        all: impl Iterator<Item = &'a Member>,
        in_service: impl Iterator<Item = &'a Member>,
        site_rank: SiteRank,
    ) -> Self {
        let mut available = Vec::from_iter(in_service.filter(|member| member.replication == Replication::UpToDate));
        available.sort_by_key(|member| !member.voter);
        let voters = all.filter(|member| member.voter).map(|member| locate(member, site_rank)).collect();
        Self { voters, available, site_rank }
    }

    fn of_supernodes(report: &'a Report) -> Self {
        let members = &report.names.members;
        let locations = Vec::from_iter(members.iter().map(|member| locate(member, SiteRank::default())));
        let without_site = report.clusters.iter().filter(|cluster| cluster.site.is_empty());
        let site_rank = SiteRank::of(&locations, &Vec::from_iter(without_site.map(|cluster| cluster.name.as_str())));
        Self::new(members.iter(), members.iter(), site_rank)
    }

    fn of_cluster(cluster: &'a ClusterState) -> Self {
        let live = cluster.nodes.iter().filter(|node| node.state == NodeState::Live);
        Self::new(cluster.nodes.iter().map(|node| &node.member), live.map(|node| &node.member), SiteRank::default())
    }

    /// The best spread of `count` voters that the vote policies allow.
    fn attainable(&self, count: usize) -> Option<Concentration> {
        let with = |policy| {
            let members = self.available.iter().copied().filter(|it| it.vote_policy == policy);
            Vec::from_iter(members.map(|member| locate(member, self.site_rank)))
        };
        Concentration::least(count, &with(VotePolicy::Preferred), &with(VotePolicy::Automatic))
    }

    fn check_spread(&self, group: &str, wanted: u32) -> Option<Problem> {
        let total = self.voters.len();
        let now = Concentration::of(&self.voters);
        let problem = |possible: Option<Concentration>, health, fix| {
            let possible = possible.filter(|possible| now.is_weaker_than(*possible))?;
            let (place, domain) = if now.has_critical_host && !possible.has_critical_host {
                ("on host", find_critical(self.voters.iter().map(|voter| voter.host))?)
            } else if now.has_critical_site && !possible.has_critical_site {
                ("in site", find_critical(self.voters.iter().map(Location::site_or_zone))?)
            } else {
                ("in zone", find_critical(self.voters.iter().map(|voter| voter.zone))?)
            };
            let text = format!(
                "{} of the {total} voters of {group} are {place} {}: its failure would lose the quorum",
                domain.voters, domain.name
            );
            Some(Problem::new(health, text, fix))
        };
        let count = total.min(wanted as usize);
        if count < 3 {
            return None;
        }
        let all = Vec::from_iter(self.available.iter().copied().map(|member| locate(member, self.site_rank)));
        let wait =
            "wait for the votes to move; if they do not, check the other members and their space under `data_dir`";
        let clear_policies = "undo `dbfs cluster add-voter` or `remove-voter` with `dbfs node undrain`";
        problem(self.attainable(count), Health::Degraded, wait)
            .or_else(|| problem(Concentration::least(count, &[], &all), Health::Healthy, clear_policies))
            .or_else(|| problem(self.attainable(3), Health::Healthy, "add members elsewhere, or set `voters` to 3"))
    }
}

fn locate(member: &Member, site_rank: SiteRank) -> Location<'_> {
    Location { host: &member.host, zone: &member.zone, site: &member.site, site_rank }
}

/// Why the cluster would not grow to five voters if a bucket promised two failures.
pub(super) fn growth_obstacle(cluster: &ClusterState, safety: &Safety) -> Option<&'static str> {
    let electorate = Electorate::of_cluster(cluster);
    match electorate.attainable(5).zip(electorate.attainable(3)) {
        None => Some("fewer than 5 of its nodes can vote"),
        Some((five, three)) if five.is_weaker_than(three) => Some("one host or zone would hold 3 of 5 voters"),
        Some(_) if safety.voters_configured != Some(0) => Some("`chunkserver.voters` fixes their number"),
        Some(_) => None,
    }
}

fn check_promise(cluster: &ClusterState, safety: &Safety) -> Option<Problem> {
    // An upload needs two nodes, so the voters are not the limit of a cluster with fewer than four.
    if !safety.promises_two_failures || cluster.voters_wanted >= 5 || cluster.nodes.len() < 4 {
        return None;
    }
    let text = format!(
        "some files survive the loss of 2 nodes, but cluster {} needs 5 voters to accept uploads then, and has {}: {}",
        cluster.name,
        cluster.nodes.iter().filter(|node| node.member.voter).count(),
        growth_obstacle(cluster, safety)?
    );
    let fix = "run 5 nodes of which at most 2 share a host or a zone, and set `chunkserver.voters` to 0 on all nodes";
    Some(Problem::new(Health::Healthy, text, fix))
}

#[cfg(test)]
mod tests {
    use proto::erasure::Code;

    use super::*;
    use crate::health::fixture::installation;
    use crate::health::machines::tests::assert_one_problem;

    /// Each letter of `hosts` is the host of one node. The first `voters` nodes vote.
    fn report(hosts: &str, voters: u32, voters_configured: Option<u32>) -> Report {
        let mut report = installation();
        let cluster = &mut report.clusters[0];
        cluster.voters_wanted = voters;
        cluster.nodes = vec![cluster.nodes[0].clone(); hosts.len()];
        for ((at, host), node) in (0..).zip(hosts.chars()).zip(&mut cluster.nodes) {
            node.member = Member { name: at.to_string(), host: host.into(), voter: at < voters, ..node.member.clone() };
        }
        report.safety.insert("alpha".into(), Safety { voters_configured, ..Safety::default() });
        report
    }

    #[test]
    fn avoidable_majority_is_reported_with_its_cause() {
        for hosts in ["aaaaa", "aabab", "abcaa"] {
            assert_eq!(report(hosts, 3, Some(0)).problems(), []);
        }
        let mut uneven = report("aabc", 3, Some(0));
        assert_one_problem(&uneven, Health::Degraded, "2 of the 3 voters of cluster alpha are on host a");
        for node in &mut uneven.clusters[0].nodes {
            std::mem::swap(&mut node.member.host, &mut node.member.zone);
        }
        assert_one_problem(&uneven, Health::Degraded, "are in zone a");
        uneven.clusters[0].nodes[3].member.vote_policy = VotePolicy::Excluded;
        assert_one_problem(&uneven, Health::Healthy, "undrain");
        assert_one_problem(&report("aaabc", 5, Some(5)), Health::Healthy, "set `voters` to 3");
    }

    #[test]
    fn avoidable_majority_of_supernodes_in_one_site_is_reported() {
        let problem = |sites: &[&str]| {
            let mut report = installation();
            report.names.members = vec![report.names.members[0].clone(); sites.len()];
            for ((at, site), member) in sites.iter().enumerate().zip(&mut report.names.members) {
                member.site = (*site).to_owned();
                member.host = at.to_string();
                member.zone = at.to_string();
                member.voter = at < 3;
            }
            Electorate::of_supernodes(&report).check_spread("the supernodes", 3).map(|problem| problem.text)
        };
        assert_eq!(problem(&["paris", "paris", "lyon", "lyon"]), None);
        assert_eq!(problem(&["paris", "", "lyon", "lyon"]), None);
        let text = problem(&["paris", "paris", "lyon", ""]).unwrap();
        assert!(text.starts_with("2 of the 3 voters of the supernodes are in site paris"), "{text}");
    }

    #[test]
    fn unkept_promise_is_reported_with_its_cause() {
        for (hosts, configured, cause) in [("abcd", 0, "fewer than 5"), ("abcaa", 0, "3 of 5"), ("abcde", 3, "fixes")] {
            let mut report = report(hosts, 3, Some(configured));
            report.safety.get_mut("alpha").unwrap().promises_two_failures = true;
            assert_one_problem(&report, Health::Healthy, cause);
        }
        assert!(report("abcdef", 3, Some(0)).erasure_warnings([Code::new(4, 2).unwrap()]).is_empty());
    }
}
