//! Tests the room on even and uneven disks, and builds the reports for other tests.

use std::time::Duration;

use proto::names::v1::{ClusterSpace, Durability, FileSystemSpace, Load};

use super::*;

pub(crate) const POLICY: Policy = Policy { silence_max: Duration::from_secs(5), high_water_permille: 900 };
const MIB: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) used: u64,
    pub(crate) free: u64,
}

/// The report of a cluster with one disk per node.
pub(crate) fn report(disks: &[Disk]) -> ClusterStatus {
    let load = |used_bytes, free_bytes| Load { capacity_bytes: 1 << 40, used_bytes, free_bytes, ..Load::default() };
    let node = |disk: &Disk| NodeStatus {
        state: NodeState::Live.into(),
        load: Some(load(disk.used, disk.free)),
        disks: vec![DiskStatus { used_bytes: disk.used, free_bytes: disk.free, ..DiskStatus::default() }],
        ..NodeStatus::default()
    };
    ClusterStatus {
        nodes: disks.iter().map(node).collect(),
        load: Some(load(disks.iter().map(|it| it.used).sum(), disks.iter().map(|it| it.free).sum())),
        accepts_files: true,
        ..ClusterStatus::default()
    }
}

fn empty(free_mib: &[u64]) -> ClusterStatus {
    report(&Vec::from_iter(free_mib.iter().map(|free| Disk { used: 0, free: free * MIB })))
}

fn room(clusters: &[ClusterStatus], redundancy: Redundancy) -> Room {
    Room::of(&Vec::from_iter(clusters.iter().map(|status| Offer { status, is_open: true })), redundancy, POLICY)
}

#[test]
fn room_follows_the_disks_that_must_hold_the_other_copies() {
    let room_mib = |free: &[u64], copies| room(&[empty(free)], Redundancy { copies, clusters: 1 }).now / MIB;
    assert_eq!(room_mib(&[366, 5600], 2), 302);
    assert_eq!(room_mib(&[366, 5600], 1), 5369);
    assert_eq!(room_mib(&[1064, 1064, 9000], 2), 1900);
    assert_eq!(room_mib(&[1064, 9000, 9000], 3), 1000);
    assert_eq!(room_mib(&[10_000; 4], 2), 18_000, "the high-water mark");
    assert_eq!(room_mib(&[10_000], 2), 9000, "a single node has one replica");
    assert_eq!(room_mib(&[63, 9000], 2), 0);
}

#[test]
fn smaller_disk_limits_a_mirror_until_it_fails() {
    let durability = Some(Durability { copies: 2, reduced: true, ..Durability::default() });
    let room_mib = |free: &[u64], plans_single_replicas| {
        room(&[ClusterStatus { durability, plans_single_replicas, ..empty(free) }], Redundancy::DEFAULT).now / MIB
    };
    assert_eq!(room_mib(&[366, 5600], false), 302);
    assert_eq!(room_mib(&[0, 5600], false), 0);
    assert!(room_mib(&[0, 5600], true) > 2000);
}

#[test]
fn copies_across_clusters_are_limited_by_the_smaller_cluster() {
    let clusters = [empty(&[1000, 1000]), empty(&[10_000, 10_000])];
    let room_mib = |clusters_wanted| room(&clusters, Redundancy { copies: 2, clusters: clusters_wanted }).now / MIB;
    assert_eq!([room_mib(1), room_mib(2)], [9900, 900]);
}

#[test]
fn one_file_must_fit_in_one_cluster() {
    let clusters = [empty(&[1000, 1000]), empty(&[2000, 2000])];
    let offers = clusters.each_ref().map(|status| Offer { status, is_open: true });
    assert_eq!(
        Room::for_one_file(&offers, POLICY),
        Room { now: 1800 * MIB, later: 1800 * MIB, reserved: 0, capacity: 1800 * MIB }
    );
}

#[test]
fn clusters_on_one_file_system_count_it_once() {
    let mut cluster = empty(&[1000, 1000]);
    cluster.load.as_mut().unwrap().free_bytes = 1000 * MIB;
    for node in &mut cluster.nodes {
        node.disks[0].file_system = Some(FileSystemSpace { id: 1, capacity_bytes: 1 << 40, free_bytes: 1000 * MIB });
    }
    assert_eq!(room(&[cluster.clone(), cluster.clone(), cluster], Redundancy::DEFAULT).now, 500 * MIB);
}

#[test]
fn space_that_is_being_reclaimed_counts_only_later() {
    let space = Some(ClusterSpace { reclaiming_bytes: 1000 * MIB, ..ClusterSpace::default() });
    let cluster = ClusterStatus { space, ..report(&[Disk { used: 9500 * MIB, free: 500 * MIB }; 2]) };
    assert_eq!(room(&[cluster], Redundancy::DEFAULT), Room { now: 0, later: 0, reserved: 0, capacity: 9000 * MIB });
    let cluster = ClusterStatus { space, ..report(&[Disk { used: 8000 * MIB, free: 2000 * MIB }; 2]) };
    assert_eq!(
        room(&[cluster], Redundancy::DEFAULT),
        Room { now: 1000 * MIB, later: 1500 * MIB, reserved: 0, capacity: 9000 * MIB }
    );
}

#[test]
fn coarse_room_hides_small_changes_and_never_overstates() {
    let coarse = |now| Room { now, ..Room::default() }.coarse().now;
    assert_eq!(coarse(1000 * MIB), coarse(1010 * MIB));
    assert!([0, 31, 33, 1087, u64::MAX].iter().all(|bytes| (bytes - bytes / 16..=*bytes).contains(&coarse(*bytes))));
}

#[test]
fn only_suspect_and_unheard_storage_nodes_are_awaited() {
    let awaits = |state: NodeState, load, arbiter| {
        let mut status = empty(&[1000]);
        status.nodes.push(NodeStatus { state: state.into(), load, arbiter, ..NodeStatus::default() });
        !is_complete(&status, Duration::ZERO, POLICY)
    };
    let reported = Some(Load::default());
    assert!(awaits(NodeState::Suspect, reported, false) && awaits(NodeState::Live, None, false));
    assert!(!awaits(NodeState::Live, reported, false) && !awaits(NodeState::Dead, None, false));
    assert!(!awaits(NodeState::Suspect, reported, true));
}

#[test]
fn shortfall_includes_the_excess_above_the_high_water_mark() {
    let status = report(&[Disk { used: 9900 * MIB, free: 100 * MIB }; 2]);
    let shortfall_mib = |size| shortfall(&[Offer { status: &status, is_open: true }], size, POLICY).map(|it| it / MIB);
    assert_eq!([MIB, 9000 * MIB].map(shortfall_mib), [Some(901), None]);
    assert_eq!(shortfall(&[Offer { status: &empty(&[500, 500]), is_open: true }], MIB, POLICY), Some(0));
}
