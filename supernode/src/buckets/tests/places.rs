//! The setting `place`, and its effect on read caches and on the moves of inline files.

use common::time::ClusterTime;
use proto::buckets::v1::{BucketConfig, Place};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use crate::backups::adopt::tests::rebuild;
use crate::core::refusal::Refusal;
use crate::machine::fixture::{TestGroup, ok, only};
use crate::model::buckets::config;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{arrival, cache_rule, scan};
use crate::model::levels;

/// `names` are separated by commas.
pub(crate) fn place(names: &str) -> BucketConfig {
    only!(place: Place { names: names.split_terminator(',').map(str::to_owned).collect() })
}

pub(crate) fn finish_scan(group: &TestGroup) {
    let reconciler = Reconciler::new(&group.tables, ClusterTime::from_millis(group.now)).unwrap();
    scan::advance(&group.tables, &reconciler, 1000).unwrap();
}

fn has_arrived(group: &TestGroup, name: &str) -> bool {
    let id = group.bucket(name).id;
    arrival::is_complete(&group.tables, id, &AllowedClusters::of(&group.tables, id).unwrap()).unwrap()
}

fn cluster_named(group: &TestGroup, name: &str) -> Cluster {
    cluster::by_name(&group.tables, name).unwrap().unwrap()
}

fn set_site(group: &TestGroup, name: &str, site: &str) {
    group.tables.execute("UPDATE clusters SET site = ?2 WHERE name = ?1", [name, site]).unwrap();
}

/// A group with `alpha`, and with `beta` and `gamma` in the site `lyon`.
fn group() -> TestGroup {
    let mut group = TestGroup::new();
    for (name, id) in [("beta", [0xb2; 16]), ("gamma", [0xc3; 16])] {
        group.register(name, id).unwrap();
        set_site(&group, name, "lyon");
    }
    group
}

fn configure(group: &mut TestGroup, name: &str, config: BucketConfig, create: bool) -> Result<Reply, Refusal> {
    let caller = Some(group.caller("root"));
    let command =
        log::ConfigureBucket { caller, name: name.into(), config: Some(config), create, ..Default::default() };
    group.run(Command::ConfigureBucket(command))
}

fn reported(group: &TestGroup) -> Option<Place> {
    config::find(&group.tables, group.as_caller("ada"), "ada").unwrap().unwrap().config.unwrap().place
}

fn resets(group: &TestGroup) -> [u64; 3] {
    let last_reset = |name| cache_rule::last_reset(&group.tables, cluster_named(group, name).number).unwrap();
    ["alpha", "beta", "gamma"].map(last_reset)
}

#[test]
fn unknown_name_is_refused_with_the_valid_names() {
    let refusal = configure(&mut group(), "ada", place("alpha,paris"), false).unwrap_err();
    assert_eq!(refusal.message(), "there is no cluster or site 'paris'");
    assert!(refusal.hint_text().ends_with(": alpha, beta, gamma, lyon"), "{refusal:?}");
}

#[test]
fn place_needs_enough_clusters_in_either_order_of_setting() {
    let mut group = group();
    group.set_bucket(place("lyon,beta"));
    assert_eq!(group.configure_bucket("root", "ada", only!(clusters: 3_u32)), "E_CLUSTERS");
    group.set_bucket(only!(clusters: 2_u32));
    assert_eq!(group.configure_bucket("root", "ada", place("beta")), "E_CLUSTERS");
    assert_eq!(reported(&group), place("beta,lyon").place);
    group.set_bucket(BucketConfig { clusters: Some(1), ..place("beta") });
    group.set_bucket(BucketConfig { clusters: Some(3), ..place("") });
    assert_eq!(group.audit().last().unwrap().detail, "clusters=3 place=any");
}

#[test]
fn previous_level_refuses_the_setting_and_does_not_report_it() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    assert_eq!(group.configure_bucket("root", "ada", place("alpha")), "E_FEATURE_LEVEL");
    assert_eq!(reported(&group), None);
}

#[test]
fn place_of_a_new_bucket_moves_nothing_and_ends_with_the_bucket() {
    let mut group = group();
    configure(&mut group, "lab", place("alpha"), true).unwrap();
    assert_eq!(resets(&group), [0; 3]);
    assert!(!scan::is_running(&group.tables).unwrap());
    assert_eq!(group.count("bucket_places"), 1);
    ok(group.change("root", Change::DeleteBucket("lab".into())));
    assert_eq!(group.count("bucket_places"), 0);
    configure(&mut group, "pair", BucketConfig { clusters: Some(2), ..place("lyon") }, true).unwrap();
    assert!(!scan::is_running(&group.tables).unwrap());
}

#[test]
fn only_clusters_that_leave_a_place_reset_their_caches() {
    let mut group = group();
    group.put("ada", "/ada/file");
    group.set_bucket(place("lyon"));
    assert!(scan::is_running(&group.tables).unwrap());
    group.set_bucket(place("lyon"));
    assert_eq!(resets(&group), [1, 0, 0]);
    set_site(&group, "gamma", "paris");
    assert_eq!(resets(&group), [1, 0, 2]);
    let rule = group.resolve("ada", "/ada/file", None).unwrap().cache_rule;
    assert_eq!(rule.revision, 2);
    assert_eq!(Vec::from_iter(rule.allowed.ids.values().copied()), [cluster_named(&group, "beta").id]);
    group.set_bucket(place(""));
    assert_eq!(resets(&group), [1, 0, 2]);
}

#[test]
fn rebuild_resets_the_caches_outside_a_place_and_reuses_no_revision() {
    for has_place in [false, true] {
        let mut group = group();
        if has_place {
            group.set_bucket(place("lyon"));
        }
        rebuild(&group, true);
        let lost = raft_server::recovery::end_of_lost_ids(&group.tables).unwrap();
        assert_eq!(resets(&group), [if has_place { lost + 1 } else { 0 }, 0, 0]);
        group.set_bucket(place("beta"));
        assert_eq!(resets(&group).map(|revision| revision > lost), [true, false, true]);
    }
}

#[test]
fn inline_file_moves_only_into_its_place_and_blocks_no_other() {
    let mut group = group();
    group.set_bucket(place("beta"));
    let placed = group.put_small("ada", "/ada/file", b"1234");
    let other = group.put_small("bob", "/bob/file", b"1234");
    let versions = |moves: Vec<log::Move>| Vec::from_iter(moves.iter().map(|one| one.version));
    assert_eq!(versions(group.begin_moves(0, 500)), [other.get()]);
    assert_eq!(group.begin_moves(0, 500), []);
    let command = log::BeginMoves { cluster_id: vec![0xb2; 16].into(), kept_bytes_max: 0, lease_millis: 500 };
    let Ok(Reply::Moves(begun)) = group.run(Command::BeginMoves(command)) else { panic!("refused") };
    assert_eq!(versions(begun.moves), [placed.get()]);
    group.check_accounts();
}

#[test]
fn arrival_in_a_place_awaits_no_scan_or_move_of_another_bucket() {
    let mut group = group();
    group.put("ada", "/ada/file");
    group.put("bob", "/bob/file");
    group.set_bucket(place("alpha"));
    assert!(!has_arrived(&group, "ada"));
    finish_scan(&group);
    assert!(has_arrived(&group, "ada"));

    configure(&mut group, "bob", place("lyon"), false).unwrap();
    assert!(has_arrived(&group, "ada"));
    finish_scan(&group);
    assert!(has_arrived(&group, "ada") && !has_arrived(&group, "bob"));
    configure(&mut group, "bob", place(""), false).unwrap();
    finish_scan(&group);
    assert_eq!(group.count("misplaced_versions"), 0);
}
