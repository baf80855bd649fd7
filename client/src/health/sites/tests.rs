//! Tests which sites and clusters may fail, and how a silent site is reported.

use std::time::Duration;

use proto::names::v1 as wire;

use super::*;
use crate::health::MayFail;
use crate::health::machines::tests::{assert_one_problem, report};
use crate::names::{GatewayState, Member, NodeState, Replication};

/// Cluster alpha on the machines a, b and c in paris, and beta on d, e and f in lyon. The supernodes run on a, d and x.
/// One bucket is replicated, and every file has both copies.
fn two_sites() -> Report {
    let mut both = report("a1 b1 c1", 3);
    let lyon = report("d1 e1 f1", 3);
    let third = report("x1", 1);
    both.clusters[0].site = "paris".into();
    both.clusters.push(ClusterState { name: "beta".into(), site: "lyon".into(), ..lyon.clusters[0].clone() });
    both.names.members[1] = lyon.names.members[0].clone();
    both.names.members[2] = third.names.members[0].clone();
    both.machines.extend(lyon.machines.into_iter().chain(third.machines));
    both.gateways.extend(lyon.gateways);
    both.replication = Some(wire::ReplicationStatus { replicated_buckets: 1, ..Default::default() }.into());
    both.failure_domains = vec![
        domain(DomainKind::Site, "lyon", "beta", "d-supernode-1"),
        domain(DomainKind::Site, "paris", "alpha", "a-supernode-1"),
        domain(DomainKind::Cluster, "alpha", "alpha", "a-supernode-1"),
        domain(DomainKind::Cluster, "beta", "beta", "d-supernode-1"),
    ];
    both
}

fn domain(kind: DomainKind, name: &str, cluster: &str, supernode: &str) -> FailureDomain {
    FailureDomain {
        kind,
        name: name.into(),
        clusters: vec![cluster.into()],
        supernodes: vec![supernode.into()],
        voters: 1,
        silent: false,
        shares_machines: false,
        keeps_quorum: true,
        redundant: Some(true),
        sole_files: Some(0),
        sole_replicated_files: Some(0),
        stores: Some(0),
    }
}

/// Changes the site lyon and its cluster alike.
fn change_lyon(report: &mut Report, change: impl Fn(&mut FailureDomain)) {
    report.failure_domains.iter_mut().filter(|domain| domain.clusters == ["beta"]).for_each(change);
}

fn store_only_in_lyon(report: &mut Report, content: wire::SoleContent) {
    change_lyon(report, |domain| {
        domain.redundant = Some(false);
        domain.sole_files = Some(content.files);
        domain.sole_replicated_files = Some(content.replicated_files);
        domain.stores = Some(content.stores);
    });
}

fn cut_off_lyon() -> Report {
    let mut report = two_sites();
    report.clusters[1].report_age = Some(Duration::from_secs(20));
    report.clusters[1].accepts_files = false;
    report.clusters[1].repair.unreadable_chunks = 1;
    report.names.members[1].replication = Replication::Silent;
    report.gateways.iter_mut().skip(3).for_each(|gateway| gateway.state = GatewayState::Silent);
    change_lyon(&mut report, |domain| domain.silent = true);
    report
}

#[track_caller]
fn assert_line(report: &Report, may_fail: MayFail, words: &str) {
    let found = report.fault_tolerance();
    assert!(found.may_fail == may_fail && found.to_string().contains(words), "{found}");
}

#[test]
fn site_may_fail_only_if_all_content_has_a_copy_elsewhere() {
    let mut report = two_sites();
    assert_eq!(report.problems(), []);
    assert_eq!(report.fault_tolerance().to_string(), "any one site; every file has a copy in another site");
    assert_eq!(report.to_json(&[])["may_fail_in_each_cluster"], "machine");
    store_only_in_lyon(&mut report, wire::SoleContent { files: 2, replicated_files: 0, stores: 1 });
    let words = "replicated buckets would stay readable, but site lyon has the only copy of 2 unreplicated files and 1";
    assert_line(&report, MayFail::Machine, words);
    assert_line(&report, MayFail::Machine, "`dbfs bucket set NAME --clusters 2`");
    store_only_in_lyon(&mut report, wire::SoleContent { files: 2, replicated_files: 2, stores: 0 });
    assert_line(&report, MayFail::Machine, "2 files of replicated buckets; spread the copies");
    report.replication.as_mut().unwrap().files_behind = 2;
    assert_line(&report, MayFail::Machine, "wait for the copies that are behind");
}

#[test]
fn unknown_facts_prevent_the_claim() {
    let changed = |change: fn(&mut Report)| {
        let mut report = two_sites();
        change(&mut report);
        report
    };
    assert_line(&changed(|it| it.replication = None), MayFail::Machine, "only an administrator's");
    assert_line(&changed(|it| it.failure_domains.clear()), MayFail::Machine, "");
    assert_line(&changed(|it| it.machines.clear()), MayFail::Cluster, "site of supernode x-supernode-1 is unknown");
    assert_line(&changed(|it| it.clusters[1].repair.unreadable_chunks = 1), MayFail::Nothing, "may be unreadable");
    let shared = changed(|it| change_lyon(it, |domain| domain.shares_machines = true));
    assert_line(&shared, MayFail::Machine, "site lyon shares machines");
    let mut uncounted = two_sites();
    change_lyon(&mut uncounted, |domain| {
        domain.redundant = None;
        domain.sole_files = None;
    });
    assert_line(&uncounted, MayFail::Machine, "not counted");
}

#[test]
fn clusters_without_sites_are_claimed_as_clusters() {
    let mut report = two_sites();
    report.clusters.iter_mut().for_each(|cluster| cluster.site.clear());
    report.failure_domains.retain(|domain| domain.kind == DomainKind::Cluster);
    assert_line(&report, MayFail::Cluster, "`dbfs cluster set NAME --site SITE`");
}

#[test]
fn site_with_most_votes_is_a_problem_only_if_buckets_are_replicated() {
    let mut report = two_sites();
    change_lyon(&mut report, |domain| {
        domain.keeps_quorum = false;
        domain.supernodes.push("x-supernode-1".into());
    });
    let kind = wire::DomainKind::Site.into();
    report.quorum_dependency = Some(wire::QuorumDependency { kind, name: "lyon".into(), voters: 2 }.into());
    assert_one_problem(&report, Health::Healthy, "needs site lyon (2 of 3 voters)");
    assert_eq!(report.single_point_of_failure().unwrap(), "site lyon");
    assert_line(&report, MayFail::Machine, "third voter outside both sites with `dbfs invite --roles supernode`");

    let moved = report.failure_domains[1].supernodes.remove(0);
    report.failure_domains[0].supernodes.push(moved);
    assert_one_problem(&report, Health::Healthy, "`dbfs invite --roles supernode --site paris`");
    report.replication.as_mut().unwrap().replicated_buckets = 0;
    assert_eq!(report.problems(), []);
    assert_eq!(report.single_point_of_failure(), None);
}

#[test]
fn majority_that_the_supernodes_will_correct_is_one_problem() {
    let mut report = two_sites();
    let members = &mut report.names.members;
    let learner = Member { name: "y".into(), host: "y".into(), zone: "y".into(), voter: false, ..members[0].clone() };
    members.push(learner);
    for (member, site) in members.iter_mut().zip(["paris", "lyon", "lyon", "geneva"]) {
        member.site = site.into();
    }
    let kind = wire::DomainKind::Site.into();
    report.quorum_dependency = Some(wire::QuorumDependency { kind, name: "lyon".into(), voters: 2 }.into());
    assert_one_problem(&report, Health::Degraded, "are in site lyon");
    assert_eq!(report.quorum_risk(), report.problems().pop());
}

#[test]
fn silent_site_is_one_problem_whose_health_follows_its_content() {
    let mut report = cut_off_lyon();
    report.has_synchronous_buckets = true;
    for words in ["site lyon (cluster beta, 1 silent supernode)", "refuse writes", "`dbfs cluster retire --site lyon`"]
    {
        assert_one_problem(&report, Health::Degraded, words);
    }
    assert_line(&report, MayFail::Nothing, "cluster beta is unknown");
    store_only_in_lyon(&mut report, wire::SoleContent { files: 3, replicated_files: 1, stores: 0 });
    assert_one_problem(&report, Health::Unavailable, "1 file of replicated buckets and 2 unreplicated files");
    change_lyon(&mut report, |domain| domain.sole_files = None);
    assert_one_problem(&report, Health::Unavailable, "some of its data");
    change_lyon(&mut report, |domain| domain.redundant = None);
    assert_one_problem(&report, Health::Unavailable, "not known yet");
}

#[test]
fn silent_site_is_one_problem_for_a_leader_without_its_report() {
    let mut report = cut_off_lyon();
    report.clusters[1].report_age = None;
    for node in &mut report.clusters[1].nodes {
        node.member.control = format!("{}:7002", std::mem::take(&mut node.member.host));
        node.state = NodeState::Unknown;
    }
    assert_one_problem(&report, Health::Degraded, "has not reported to the supernode that answers");
}

#[test]
fn installation_is_unavailable_if_no_cluster_reports() {
    let mut report = cut_off_lyon();
    report.clusters[0].report_age = None;
    report.failure_domains.iter_mut().for_each(|domain| domain.silent = true);
    assert_eq!(report.assess().0, Health::Unavailable);
}

#[test]
fn silent_third_voter_is_no_outage_of_clusters() {
    let mut report = two_sites();
    report.names.members[2].replication = Replication::Silent;
    let geneva = domain(DomainKind::Site, "geneva", "", "x-supernode-1");
    report.failure_domains.push(FailureDomain { clusters: Vec::new(), silent: true, ..geneva });
    assert_one_problem(&report, Health::Degraded, "machine x does not answer");
}

#[test]
fn sites_of_supernodes_are_known_without_a_leader() {
    let mut report = two_sites();
    report.failure_domains.clear();
    report.clusters[1].site.clear();
    report.names.members[0].site = "paris".into();
    report.names.members[1].site = "beta".into();
    let sites = Vec::from_iter(report.names.members.iter().map(|member| report.site_of_supernode(member)));
    assert_eq!(sites, [Some("paris"), None, None]);
}

#[test]
fn recent_copies_in_progress_are_a_reservation_in_the_text() {
    let copying = |files, age_seconds: u64| {
        let mut report = two_sites();
        store_only_in_lyon(&mut report, wire::SoleContent { files: 3, replicated_files: 3, stores: 0 });
        let route =
            wire::ReplicationRoute { source: "beta".into(), target: "alpha".into(), files, ..Default::default() };
        let status = wire::ReplicationStatus {
            replicated_buckets: 1,
            files_behind: files,
            oldest_age_millis: Some(age_seconds * 1000),
            routes: vec![route],
            ..Default::default()
        };
        report.replication = Some(status.into());
        report
    };
    let line = "any one site; every file has a copy in another site, except for 3 files still being copied";
    assert_line(&copying(3, 2), MayFail::Machine, line);
    assert_line(&copying(3, 100), MayFail::Machine, "any one machine");
    assert_line(&copying(2, 2), MayFail::Machine, "any one machine");
    let mut unreplicated = copying(4, 2);
    store_only_in_lyon(&mut unreplicated, wire::SoleContent { files: 4, replicated_files: 3, stores: 0 });
    assert_line(&unreplicated, MayFail::Machine, "any one machine");
}

#[test]
fn servers_of_a_silent_site_are_not_asked() {
    let reachable = cut_off_lyon().without_outages();
    let hosts = Vec::from_iter(crate::health::members(&reachable).map(|(member, _)| member.host.as_str()));
    assert_eq!(hosts, ["a", "x", "a", "b", "c"]);
}
