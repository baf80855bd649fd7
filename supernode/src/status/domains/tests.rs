//! Tests the effects of losing a site, a cluster or a zone on the content and the quorum.

use super::*;
use crate::machine::fixture::TestGroup;
use crate::model::clusters::holders::HolderTotal;

/// The clusters alpha, beta and gamma, with the numbers 1 to 3 and one node each.
struct Installation {
    holdings: Holdings,
    nodes: [GroupMember; 3],
    supernodes: Vec<GroupMember>,
}

fn member(host: &str) -> GroupMember {
    let state = MemberState::UpToDate.into();
    GroupMember { name: host.into(), host: host.into(), zone: host.into(), voter: true, state, ..Default::default() }
}

impl Installation {
    /// The nodes run on the hosts a, b and c.
    fn new(sites: [&str; 3], supernode_hosts: [&str; 3]) -> Self {
        let mut group = TestGroup::new();
        group.register("beta", [2; 16]).unwrap();
        group.register("gamma", [3; 16]).unwrap();
        let mut holdings = Holdings::read(&group.tables).unwrap();
        for (cluster, site) in holdings.clusters.iter_mut().zip(sites) {
            cluster.site = site.into();
        }
        Self { holdings, nodes: ["a", "b", "c"].map(member), supernodes: supernode_hosts.map(member).into() }
    }

    fn store(&mut self, intact: &[u64], damaged: &[u64], versions: u64) {
        let numbers = |list: &[u64]| Vec::from_iter(list.iter().copied().map(ClusterNumber::new));
        let is_replicated = intact.len() + damaged.len() > 1;
        let total = HolderTotal { intact: numbers(intact), damaged: numbers(damaged), is_replicated, versions };
        self.holdings.totals.as_mut().unwrap().push(total);
    }

    fn describe(&self, silent: &[&str]) -> wire::FailureDomains {
        let mut clusters = Vec::new();
        for (row, node) in self.holdings.clusters.iter().zip(&self.nodes) {
            clusters.push(ClusterView { row, is_silent: silent.contains(&row.name.as_str()), nodes: vec![node] });
        }
        Layout { clusters, supernodes: &self.supernodes, holdings: &self.holdings }.describe()
    }

    fn domain(&self, name: &str, silent: &[&str]) -> wire::FailureDomain {
        self.describe(silent).domains.into_iter().find(|domain| domain.name == name).unwrap()
    }

    fn sole_files(&self, name: &str, silent: &[&str]) -> u64 {
        self.domain(name, silent).sole_content.unwrap().files
    }

    fn critical(&self) -> Option<String> {
        self.describe(&[]).quorum_dependency.map(|dependency| dependency.name)
    }
}

#[test]
fn only_an_intact_copy_in_a_reporting_cluster_elsewhere_counts() {
    let mut installation = Installation::new(["paris", "paris", "lyon"], ["a", "c", "x"]);
    installation.store(&[1, 3], &[], 1);
    assert_eq!(installation.domain("paris", &[]).redundant, Some(true));
    assert_eq!(installation.domain("alpha", &["alpha"]).redundant, Some(true));
    assert_eq!(installation.sole_files("alpha", &["alpha", "gamma"]), 1);
    installation.store(&[1, 2], &[], 10);
    installation.store(&[1], &[3], 100);
    installation.store(&[2], &[], 1000);
    assert_eq!(["alpha", "beta", "gamma"].map(|name| installation.sole_files(name, &[])), [100, 1000, 0]);
    let expected = wire::SoleContent { files: 1110, replicated_files: 110, stores: 0 };
    assert_eq!(installation.domain("paris", &[]).sole_content, Some(expected));
}

#[test]
fn store_or_unfinished_count_prevents_redundancy() {
    let mut installation = Installation::new(["", "", ""], ["a", "b", "c"]);
    installation.holdings.stores.push(ClusterNumber::new(2));
    assert_eq!(["alpha", "beta"].map(|name| installation.domain(name, &[]).redundant), [Some(true), Some(false)]);
    installation.holdings.totals = None;
    assert_eq!(installation.domain("alpha", &[]).redundant, None);
}

#[test]
fn quorum_depends_on_a_site_a_cluster_or_a_zone_with_most_votes() {
    assert_eq!(Installation::new(["paris", "paris", "lyon"], ["a", "c", "x"]).critical(), None);
    assert_eq!(Installation::new(["paris", "paris", "lyon"], ["a", "b", "c"]).critical().unwrap(), "paris");
    assert_eq!(Installation::new(["paris", "paris", "paris"], ["a", "b", "c"]).critical(), None);
    assert_eq!(Installation::new(["", "", ""], ["a", "a", "c"]).critical().unwrap(), "alpha");

    let mut apart = Installation::new(["paris", "paris", "lyon"], ["x", "y", "z"]);
    apart.supernodes.iter_mut().take(2).for_each(|member| member.zone = "rack-1".into());
    assert_eq!(apart.critical(), None);
    apart.nodes[2].zone = "rack-2".into();
    assert_eq!(apart.critical().unwrap(), "rack-1");
    apart.supernodes.iter_mut().skip(1).for_each(|member| member.site = "lyon".into());
    assert_eq!(apart.critical().unwrap(), "lyon");
}

#[test]
fn clusters_on_one_machine_are_no_failure_domains() {
    let mut installation = Installation::new(["", "", ""], ["a", "a", "a"]);
    installation.nodes = ["a", "a", "a"].map(member);
    let alpha = installation.domain("alpha", &[]);
    assert!(alpha.shares_machines && !alpha.keeps_quorum, "{alpha:?}");
    assert_eq!(installation.critical(), None);
}

#[test]
fn site_is_silent_only_with_all_its_clusters_and_supernodes() {
    let mut installation = Installation::new(["paris", "paris", "lyon"], ["a", "c", "x"]);
    assert!(!installation.domain("paris", &["alpha", "beta"]).silent);
    assert!(installation.domain("lyon", &[]).keeps_quorum);
    installation.supernodes[0].state = MemberState::Silent.into();
    assert!(!installation.domain("paris", &["alpha"]).silent);
    assert!(installation.domain("paris", &["alpha", "beta"]).silent);
    assert!(!installation.domain("lyon", &[]).keeps_quorum);
}

#[test]
fn other_users_learn_only_whether_an_outage_makes_files_unreadable() {
    let mut installation = Installation::new(["", "", ""], ["a", "b", "c"]);
    installation.store(&[1], &[], 5);
    installation.store(&[2], &[], 7);
    let mut described = installation.describe(&["beta"]);
    hide_usage(&mut described);
    assert!(described.domains.iter().all(|domain| domain.sole_content.is_none()));
    assert_eq!(Vec::from_iter(described.domains.iter().map(|domain| domain.redundant)), [None, Some(false), None]);
}

#[test]
fn site_without_clusters_is_silent_with_its_supernodes() {
    let mut installation = Installation::new(["paris", "paris", "lyon"], ["a", "c", "x"]);
    installation.supernodes[2].site = "geneva".into();
    assert!(!installation.domain("geneva", &[]).silent);
    installation.supernodes[2].state = MemberState::Silent.into();
    assert!(installation.domain("geneva", &[]).silent);
}
