//! Tests how the leader keeps the clusters' reports and assigns uploads.

use std::collections::BTreeSet;

use common::ids::ClusterGeneration;
use common::time::ManualTime;
use proto::names::v1::Load;
use raft_server::row::Encoded;

use super::*;
use crate::core::place::Place;
use crate::model::clusters::cluster::ClusterNumber;

const POLICY: Policy = Policy { silence_max: Duration::from_secs(5), high_water_permille: 900 };
const OURS: Epoch = Epoch::new(1);

fn status(leader: u64) -> ClusterStatus {
    ClusterStatus {
        accepts_files: true,
        leader_node_id: Some(leader),
        load: Some(Load { capacity_bytes: 1 << 40, free_bytes: 1 << 39, ..Load::default() }),
        ..ClusterStatus::default()
    }
}

fn row(number: u8) -> Cluster {
    Cluster {
        number: ClusterNumber::new(number.into()),
        id: id(number),
        name: String::new(),
        generation: ClusterGeneration::new(1),
        site: String::new(),
        members: Encoded::default(),
        releases_made: 0,
        releases_recorded: 0,
        retired: false,
    }
}

fn id(number: u8) -> ClusterId {
    ClusterId::new([number; 16])
}

#[test]
fn report_from_an_earlier_cluster_epoch_is_refused() {
    let time = ManualTime::default();
    let reports = ClusterReports::new(time.clock());
    reports.record_report(OURS, Epoch::new(7), FeatureLevel::FIRST, status(3), row(1)).unwrap();
    let late = reports.record_report(OURS, Epoch::new(6), FeatureLevel::FIRST, status(2), row(1)).unwrap_err();
    assert_eq!(late.code(), "E_CLUSTER_EPOCH");
    assert_eq!(reports.leader_of(id(1)), Some(NodeId::new(3)));
    assert!(reports.check_epoch(OURS, id(1), Epoch::new(6)).is_err());
    assert!(reports.check_epoch(OURS, id(1), Epoch::new(7)).is_ok());
    assert!(reports.check_epoch(OURS, id(2), Epoch::new(1)).is_ok());
}

#[test]
fn forged_high_epoch_locks_out_the_leader_only_temporarily() {
    let time = ManualTime::default();
    let reports = ClusterReports::new(time.clock());
    let mut accepted = Vec::new();
    for second in 0..60 {
        reports
            .record_report(OURS, Epoch::new(u64::MAX - 60 + second), FeatureLevel::FIRST, status(9), row(1))
            .unwrap();
        if reports.record_report(OURS, Epoch::new(7), FeatureLevel::FIRST, status(3), row(1)).is_ok() {
            accepted.push(second);
            assert_eq!(reports.leader_of(id(1)), Some(NodeId::new(3)));
        }
        time.advance(Duration::from_secs(1));
    }
    assert_eq!(accepted, (11..60).collect::<Vec<_>>());
}

#[test]
fn files_spread_between_two_heartbeats() {
    let reports = leader(&ManualTime::default(), &[1, 2]);
    let random = Random::seeded(4);
    let mut counts = BTreeMap::new();
    for _ in 0..10 {
        let chosen = reports.assign(OURS, Some(200 << 20), &Criteria::default(), POLICY, &random).unwrap();
        *counts.entry(chosen).or_insert(0) += 1;
    }
    assert_eq!(counts.into_values().collect::<Vec<_>>(), [5, 5]);
}

#[test]
fn small_files_and_unknown_sizes_do_not_exhaust_estimated_space() {
    let time = ManualTime::default();
    let reports = ClusterReports::new(time.clock());
    let random = Random::seeded(4);
    let mut small = status(1);
    if let Some(load) = &mut small.load {
        (load.capacity_bytes, load.free_bytes) = (200 << 20, 200 << 20);
    }
    reports.record_report(OURS, Epoch::new(1), FeatureLevel::FIRST, small, row(1)).unwrap();
    for size in [Some(0), None, Some(1000)] {
        for _ in 0..1000 {
            reports.assign(OURS, size, &Criteria::default(), POLICY, &random).unwrap();
        }
    }
    let refusal = reports.assign(OURS, Some(100 << 20), &Criteria::default(), POLICY, &random).unwrap_err();
    assert_eq!(refusal.code(), "E_NO_SPACE");
}

#[test]
fn refusing_cluster_shows_its_reason_until_heartbeats_stop() {
    let time = ManualTime::default();
    let reports = ClusterReports::new(time.clock());
    let full = ClusterStatus { accepts_files: false, refuses_because: "it is full".to_owned(), ..status(1) };
    reports.record_report(OURS, Epoch::new(1), FeatureLevel::FIRST, full, row(1)).unwrap();
    assert_eq!(reports.all(POLICY)[&id(1)].refuses_because.as_deref(), Some("it is full"));
    time.advance(Duration::from_secs(6));
    assert_eq!(reports.all(POLICY)[&id(1)].refuses_because.as_deref(), Some("no heartbeat for 6 s"));
}

#[test]
fn a_cluster_with_full_disks_is_full_and_not_unavailable() {
    let time = ManualTime::default();
    let reports = ClusterReports::new(time.clock());
    let assign = || reports.assign(OURS, Some(1), &Criteria::default(), POLICY, &Random::seeded(1)).unwrap_err();
    for refuses_because in [no_space::CHUNK_DISKS.to_owned(), no_space::node_metadata("alpha-2")] {
        let full = ClusterStatus { accepts_files: false, refuses_because, ..status(1) };
        reports.record_report(OURS, Epoch::new(1), FeatureLevel::FIRST, full, row(1)).unwrap();
        assert_eq!((assign().kind(), assign().code()), (Kind::Full, "E_NO_SPACE"));
    }
    assert!(assign().hint_text().contains("alpha-2"));
    time.advance(Duration::from_secs(6));
    assert_eq!(assign().kind(), Kind::Retry);
}

#[test]
fn reports_expire_after_silence_or_an_epoch_change() {
    let time = ManualTime::default();
    let reports = leader(&time, &[1]);
    let random = Random::seeded(4);
    assert!(reports.all(POLICY)[&id(1)].refuses_because.is_none());
    time.advance(Duration::from_secs(6));
    assert!(reports.all(POLICY)[&id(1)].refuses_because.as_ref().unwrap().contains("no heartbeat"));
    assert!(reports.assign(OURS, Some(1), &Criteria::default(), POLICY, &random).is_err());
    report(&reports, 1, true);
    assert!(reports.assign(OURS, Some(1), &Criteria::default(), POLICY, &random).is_ok());
    assert!(reports.assign(Epoch::new(9), Some(1), &Criteria::default(), POLICY, &random).is_err());
    assert!(reports.all(POLICY).is_empty());
}

fn report(reports: &ClusterReports, number: u8, accepts_files: bool) {
    let status = ClusterStatus { accepts_files, ..status(1) };
    reports.record_report(OURS, Epoch::new(1), FeatureLevel::FIRST, status, row(number)).unwrap();
}

/// A new leader that has heard from the clusters `numbers`.
fn leader(time: &ManualTime, numbers: &[u8]) -> ClusterReports {
    let reports = ClusterReports::new(time.clock());
    numbers.iter().for_each(|number| report(&reports, *number, true));
    reports
}

/// Places a part of the upload `multipart` in an installation of three clusters. `None` if the part must wait.
fn place(reports: &ClusterReports, multipart: u64, stored_in: Option<u8>, home: Option<u8>) -> Option<u8> {
    let view = MultipartView {
        id: VersionId::new(multipart),
        stored_in: stored_in.map(id),
        clusters: [1, 2, 3].map(id).into(),
    };
    let criteria = Criteria { home: home.map(id), ..Criteria::default() };
    let chosen = reports.assign_part(OURS, &view, Some(8 << 20), &criteria, POLICY, &Random::system());
    chosen.inspect_err(|refusal| assert_eq!(refusal.kind(), Kind::Retry)).ok().map(|id| id.bytes()[0])
}

#[test]
fn first_parts_share_a_cluster_across_leaders_and_uploads_spread() {
    let time = ManualTime::default();
    let (first, second) = (leader(&time, &[1, 2, 3]), leader(&time, &[3, 2, 1]));
    let mut counts = [0; 3];
    for multipart in 0..300 {
        let chosen = place(&first, multipart, None, None);
        assert_eq!([&first, &first, &second].map(|leader| place(leader, multipart, None, None)), [chosen; 3]);
        counts[usize::from(chosen.unwrap()) - 1] += 1;
    }
    assert!(counts.iter().all(|count| (70..130).contains(count)), "{counts:?}");
}

#[test]
fn parts_from_gateways_with_different_homes_follow_the_first_part() {
    let reports = leader(&ManualTime::default(), &[1, 2, 3]);
    assert_eq!([Some(2), Some(1), None].map(|home| place(&reports, 7, None, home)), [Some(2); 3]);
    assert_eq!(place(&reports, 8, Some(3), Some(1)), Some(3));
}

#[test]
fn part_waits_for_an_election_and_then_falls_back_to_one_cluster() {
    let time = ManualTime::default();
    let reports = leader(&time, &[1, 2]);
    assert_eq!([Some(3), None, Some(1)].map(|stored_in| place(&reports, 7, stored_in, None)), [None, None, Some(1)]);
    report(&reports, 3, false);
    assert_eq!(place(&reports, 8, Some(3), None), None);
    time.advance(POLICY.silence_max * 2);
    (1..=3).for_each(|number| report(&reports, number, number != 3));
    let fallback = place(&reports, 8, Some(3), None);
    assert!(matches!(fallback, Some(1 | 2)));
    assert_eq!([1, 2].map(|home| place(&reports, 8, Some(3), Some(home))), [fallback; 2]);
}

/// The clusters `c1` and `c2` are in the site `lyon`, and `c3` is in `oslo`. `c4` and `c5` have no site.
fn leader_of_sites(refusing: &[u8]) -> ClusterReports {
    let reports = ClusterReports::new(ManualTime::default().clock());
    for (number, site) in (1..).zip(["lyon", "lyon", "oslo", "", ""]) {
        let status = ClusterStatus { accepts_files: !refusing.contains(&number), ..status(1) };
        let row = Cluster { name: format!("c{number}"), site: site.to_owned(), ..row(number) };
        reports.record_report(OURS, Epoch::new(1), FeatureLevel::FIRST, status, row).unwrap();
    }
    reports
}

fn only_lyon() -> AllowedClusters {
    let ids = [(ClusterNumber::new(1), id(1)), (ClusterNumber::new(2), id(2))].into();
    AllowedClusters { place: Place::new(vec!["lyon".into()]), ids }
}

#[derive(Debug, Default)]
struct Case {
    is_limited_to_lyon: bool,
    avoided: &'static [u8],
    home: Option<u8>,
    writer_site: &'static str,
    refusing: &'static [u8],
    chosen: &'static [u8],
}

#[test]
fn place_precedes_avoidance_then_home_then_site() {
    let placed = || Case { is_limited_to_lyon: true, ..Case::default() };
    for case in [
        Case { chosen: &[1, 2, 3, 4, 5], ..Case::default() },
        Case { writer_site: "unknown", chosen: &[1, 2, 3, 4, 5], ..Case::default() },
        Case { writer_site: "lyon", chosen: &[1, 2], ..Case::default() },
        Case { writer_site: "c1", chosen: &[1, 2], ..Case::default() },
        Case { writer_site: "c4", chosen: &[4, 5], ..Case::default() },
        Case { writer_site: "oslo", refusing: &[3], chosen: &[1, 2, 4, 5], ..Case::default() },
        Case { writer_site: "lyon", home: Some(3), chosen: &[3], ..Case::default() },
        Case { writer_site: "lyon", home: Some(1), avoided: &[1], chosen: &[2], ..Case::default() },
        Case { writer_site: "lyon", avoided: &[1, 2], chosen: &[3, 4, 5], ..Case::default() },
        Case { writer_site: "oslo", home: Some(3), chosen: &[1, 2], ..placed() },
        Case { avoided: &[1, 2], chosen: &[1, 2], ..placed() },
        Case { avoided: &[1], refusing: &[2], chosen: &[1], ..placed() },
    ] {
        let reports = leader_of_sites(case.refusing);
        let criteria = Criteria {
            allowed: if case.is_limited_to_lyon { only_lyon() } else { AllowedClusters::default() },
            avoided: case.avoided.iter().copied().map(id).collect(),
            home: case.home.map(id),
            writer_site: case.writer_site.to_owned(),
        };
        let random = Random::seeded(4);
        let file = |_| reports.assign(OURS, Some(1), &criteria, POLICY, &random).unwrap();
        let part = |multipart| {
            let view = MultipartView { id: VersionId::new(multipart), stored_in: None, clusters: Vec::new() };
            reports.assign_part(OURS, &view, Some(1), &criteria, POLICY, &random).unwrap()
        };
        let expected = BTreeSet::from_iter(case.chosen.iter().copied().map(id));
        assert_eq!(BTreeSet::from_iter((0..100).map(file)), expected, "{case:?}");
        assert_eq!(BTreeSet::from_iter((0..100).map(part)), expected, "parts of {case:?}");
    }
}

#[test]
fn part_neither_follows_nor_awaits_a_cluster_that_is_outside_the_place_or_avoided() {
    let view = MultipartView { id: VersionId::new(7), stored_in: Some(id(3)), clusters: Vec::new() };
    let placed = Criteria { allowed: only_lyon(), ..Criteria::default() };
    let avoiding = Criteria { avoided: vec![id(3)], ..Criteria::default() };
    for criteria in [placed, avoiding] {
        for reports in [leader_of_sites(&[]), leader_of_sites(&[3])] {
            assert_ne!(reports.assign_part(OURS, &view, None, &criteria, POLICY, &Random::seeded(4)).unwrap(), id(3));
        }
    }
}

#[test]
fn refusal_and_room_are_those_of_the_place() {
    let reports = leader_of_sites(&[]);
    let room = |allowed: AllowedClusters| reports.room(&allowed, Redundancy::DEFAULT, POLICY).unwrap().now;
    assert_eq!(room(only_lyon()) / 2, room(AllowedClusters::default()) / 5);
    let criteria = Criteria { allowed: only_lyon(), ..Criteria::default() };
    let refusal = leader_of_sites(&[1, 2]).assign(OURS, Some(1), &criteria, POLICY, &Random::seeded(4)).unwrap_err();
    assert_eq!(refusal.kind(), Kind::Retry);
    assert_eq!(refusal.message(), "in the bucket's place, no cluster accepts new files at the moment");
}
