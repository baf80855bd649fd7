//! Policies, the rules that clusters receive, and the checks against their reports.

use std::sync::Arc;
use std::time::Duration;

use common::ids::{UploadId, VersionId};
use proto::buckets::v1::BucketConfig;
use proto::erasure::v1::{ClusterReport, Code, Policy};
use proto::names::v1::{ClusterStatus, NodeState, NodeStatus};
use proto::names_log::v1::change_access::Change;
use raft_server::cluster_levels;

use super::admission;
use super::policies::Policies;
use crate::context::memory::cluster_reports::ReportView;
use crate::machine::fixture::TestGroup;
use crate::model::buckets::settings;
use crate::model::buckets::tolerance::ToleranceSearch;
use crate::model::clusters::cluster;
use crate::tiers::api::rule;

const WIDE: Option<Code> = Some(Code { data: 4, parity: 2 });
const NARROW: Option<Code> = Some(Code { data: 2, parity: 1 });
const OFF: Option<Code> = Some(Code { data: 0, parity: 0 });

fn set(group: &mut TestGroup, name: &str, erasure: Option<Code>, erasure_after_millis: Option<u64>) -> String {
    group.configure_bucket("root", name, BucketConfig { erasure, erasure_after_millis, ..BucketConfig::default() })
}

fn report(states: &[NodeState], erasure: Option<ClusterReport>) -> ReportView {
    let nodes = states.iter().map(|&state| NodeStatus { state: state.into(), ..NodeStatus::default() }).collect();
    ReportView {
        status: Arc::new(ClusterStatus { nodes, erasure, ..ClusterStatus::default() }),
        age: Duration::ZERO,
        reporting_for: Duration::from_secs(60),
        level: cluster_levels::LATEST,
        refuses_because: None,
        strength: 1.0,
        refuses_briefly: false,
    }
}

#[test]
fn code_and_delay_change_separately() {
    let mut group = TestGroup::new();
    assert_eq!(set(&mut group, "ada", None, Some(5)), "E_INVALID");
    let id = group.bucket("ada").id;
    for (code, after, expected) in [
        (WIDE, None, Some(Policy { code: WIDE, after_millis: 3_600_000 })),
        (None, Some(0), Some(Policy { code: WIDE, after_millis: 0 })),
        (NARROW, None, Some(Policy { code: NARROW, after_millis: 0 })),
        (OFF, None, None),
    ] {
        assert_eq!(set(&mut group, "ada", code, after), "ok");
        assert_eq!(settings::of_bucket(&group.tables, id).unwrap().erasure, expected);
    }
    let details: Vec<_> = group.audit().filter(|it| it.action == "bucket.set").map(|it| it.detail).collect();
    assert_eq!(details, ["erasure=4+2", "erasure_after=0ms", "erasure=2+1", "erasure=off"]);
}

#[test]
fn only_changes_raise_the_revision_and_the_last_bucket_ends_the_use() {
    let mut group = TestGroup::new();
    let read = |group: &TestGroup| Policies::read(&group.tables).map(|it| (it.revision, it.uses_erasure)).unwrap();
    for (name, code, expected) in [
        ("ada", OFF, (0, false)),
        ("ada", WIDE, (1, true)),
        ("ada", WIDE, (1, true)),
        ("ada", NARROW, (2, true)),
        ("bob", WIDE, (3, true)),
        ("bob", OFF, (4, true)),
    ] {
        set(&mut group, name, code, None);
        assert_eq!(read(&group), expected);
    }
    group.enable_versioning();
    assert_eq!(read(&group), (4, true));
    assert_eq!(group.change("root", Change::DeleteBucket("ada".into())), "ok");
    assert_eq!(read(&group), (5, false));
}

#[test]
fn acceptance_reaches_the_clusters_and_ends_with_the_code() {
    let mut group = TestGroup::new();
    let id = group.bucket("ada").id;
    for (erasure, accept_lower_tolerance, expected) in [
        (WIDE, None, (false, true)),
        (None, Some(true), (true, true)),
        (WIDE, None, (true, false)),
        (NARROW, None, (false, true)),
        (OFF, Some(true), (true, true)),
        (None, Some(false), (false, true)),
    ] {
        let before = Policies::read(&group.tables).unwrap().revision;
        group.set_bucket(BucketConfig { erasure, accept_lower_tolerance, ..BucketConfig::default() });
        let is_announced = Policies::read(&group.tables).unwrap().revision > before;
        assert_eq!((settings::of_bucket(&group.tables, id).unwrap().accept_lower_tolerance, is_announced), expected);
    }
}

#[test]
fn every_kind_of_stored_version_gets_the_policy_of_its_bucket() {
    let mut group = TestGroup::new();
    let in_snapshot = group.put("ada", "/ada/a");
    group.snapshot("s");
    group.delete("ada", "/ada/a", false);
    group.empty_trash_fully();
    let in_trash = group.put("ada", "/ada/b");
    group.delete("ada", "/ada/b", false);
    group.enable_versioning();
    let (earlier, current) = (group.put("ada", "/ada/c"), group.put("ada", "/ada/c"));
    let multipart = group.begin_multipart();
    let part = VersionId::new(group.put_part(multipart, 1, 9));

    group.put_small("ada", "/ada/inline", b"x");
    let moved = group.begin_moves(0, 500)[0].upload_id;
    let mut publish = group.publish_command(UploadId::new(moved), 1);
    publish.items[0].digest = blake3::hash(b"x").as_bytes().to_vec().into();
    assert_eq!(group.run_publish(publish), "ok");

    let other = group.put("bob", "/bob/a");
    set(&mut group, "ada", WIDE, Some(7));
    for version in [in_snapshot, in_trash, earlier, current, part, VersionId::new(moved)] {
        assert_eq!(rule(&group.tables, version).unwrap().erasure, Some(Policy { code: WIDE, after_millis: 7 }));
    }
    assert_eq!(rule(&group.tables, other).unwrap().erasure, None);
}

#[test]
fn code_needs_one_large_cluster() {
    let alpha = cluster::by_name(&TestGroup::new().tables, "alpha").unwrap().unwrap();
    let check = |reports: &[&ReportView]| {
        admission::check("2+1".parse().unwrap(), &Vec::from_iter(reports.iter().map(|it| (&alpha, Some(*it)))))
    };
    let small = report(&[NodeState::Live, NodeState::Live, NodeState::Draining, NodeState::Gone], None);
    let large = report(&[NodeState::Live, NodeState::Live, NodeState::Dead], None);
    let expected = "the erasure code 2+1 needs 3 nodes in one cluster, but the largest cluster, alpha, has 2";
    assert_eq!(check(&[&small]).unwrap_err().message(), expected);
    assert_eq!(check(&[]).unwrap_err().code(), "E_NODES_NEEDED");
    assert_eq!(check(&[&small, &large]), Ok(()));
}

#[test]
fn cluster_is_busy_until_a_recent_report_has_the_current_revision() {
    let at = |policy_revision| report(&[], Some(ClusterReport { policy_revision, ..ClusterReport::default() }));
    for uses_erasure in [true, false] {
        let busy =
            |report: Option<&ReportView>| Policies { revision: 2, uses_erasure }.status(report).map(|it| it.busy);
        assert_eq!([busy(Some(&at(2))), busy(Some(&at(1)))], [Some(false), Some(true)]);
        assert_eq!(busy(Some(&ReportView { age: Duration::from_secs(60), ..at(2) })), Some(true));
        assert_eq!([busy(None), busy(Some(&report(&[], None)))], [uses_erasure.then_some(true); 2]);
    }
}

#[test]
fn two_parity_fragments_or_three_copies_promise_two_failures() {
    let mut group = TestGroup::new();
    let mut search = ToleranceSearch::default();
    for (name, erasure, copies, found) in
        [("bob", NARROW, 2, false), ("bob", WIDE, 2, true), ("bob", OFF, 2, false), ("ada", OFF, 3, true)]
    {
        let config = BucketConfig { erasure, copies: Some(copies), ..BucketConfig::default() };
        assert_eq!(group.configure_bucket("root", name, config), "ok");
        for _ in 0..2 {
            search = search.advance(&group.tables).unwrap();
            assert_eq!(search.found, Some(found), "{erasure:?}, {copies} copies");
        }
    }
}
