//! A healthy installation for tests. The `cli` crate includes this file too.

use std::time::Duration;

use common::ids::{ClusterId, NodeId};
use common::units::ByteCount;

use crate::names::{
    ClusterState, DiskInfo, Durability, Evenness, GroupState, Load, Member, NodeInfo, NodeState, Repair, Replication,
    Report, VotePolicy,
};

#[allow(clippy::field_reassign_with_default, reason = "the `cli` crate cannot write a `Report` as a literal")]
pub(crate) fn installation() -> Report {
    let member = |node: u64, name: &str| Member {
        node: NodeId::new(node),
        name: name.to_owned(),
        control: format!("127.0.0.1:{}", 7000 + node),
        data: format!("127.0.0.1:{}", 7100 + node),
        zone: "z".to_owned(),
        host: "h".to_owned(),
        site: String::new(),
        voter: true,
        replication: Replication::UpToDate,
        silent_for: Some(Duration::ZERO),
        lag_entries: Some(0),
        vote_policy: VotePolicy::Automatic,
        needed_because: String::new(),
    };
    let node = |at: u64| NodeInfo {
        member: member(at, &format!("alpha-{at}")),
        state: NodeState::Live,
        load: Load::default(),
        heartbeat_age: Some(Duration::from_millis(100)),
        disks: vec![disk("")],
        copies: 4,
        needed_because: String::new(),
    };
    let mut report = Report::default();
    report.names = GroupState {
        term: 3,
        name: "names".to_owned(),
        leader: Some("supernode-1".to_owned()),
        leader_control: Some("127.0.0.1:7001".to_owned()),
        members: (1..=3).map(|at| member(at, &format!("supernode-{at}"))).collect(),
        voters_wanted: 3,
    };
    report.clusters = vec![ClusterState {
        id: ClusterId::new([1; 16]),
        name: "alpha".to_owned(),
        site: String::new(),
        term: 2,
        leader: Some("alpha-2".to_owned()),
        leader_control: Some("127.0.0.1:7002".to_owned()),
        nodes: vec![node(1), node(2), node(3)],
        load: Load::default(),
        durability: Durability { copies: 2, reduced: false, hosts: 1, zones: 1 },
        report_age: Some(Duration::from_secs(1)),
        chunks: 4,
        under_replicated_chunks: 0,
        misplaced_chunks: None,
        unreadable_unknown_because: String::new(),
        repair: Repair::default(),
        balance: Evenness::default(),
        scrub_paused: false,
        uploads_open: 0,
        accepts_files: true,
        refuses_because: String::new(),
        voters_wanted: 3,
    }];
    report.files = 3;
    report.size = ByteCount::mib(1);
    report
}

pub(crate) fn disk(refuses_because: &str) -> DiskInfo {
    DiskInfo {
        path: "/disks/1".to_owned(),
        capacity: ByteCount::mib(9),
        used: ByteCount::mib(1),
        free: ByteCount::mib(8),
        refuses_because: refuses_because.to_owned(),
        failing: false,
        draining: false,
        copies: 4,
        read_micros: 900,
        write_micros: 1_000,
        sync_micros: 2_000,
        unverified_for: None,
        id: None,
    }
}
