//! Tests that no conversion lowers the tolerance of a chunk before an administrator accepts that (P6).

use proto::erasure::v1::Tolerance;

use super::*;
use crate::cluster::store::node::{self, NodeRow};
use crate::cluster::store::tolerance::{as_stored, measure};
use crate::cluster::store::{manifest, upgrade};

const ALL: [u64; NODES as usize] = [1, 2, 3, 4, 5];

impl Log {
    /// Node N moves to the host and the zone that the Nth letters name.
    fn label(&self, hosts: &str, zones: &str) {
        for (row, (host, zone)) in
            node::all(&self.connection).unwrap().into_iter().zip(hosts.chars().zip(zones.chars()))
        {
            node::put(&self.connection, &NodeRow { host: host.into(), zone: zone.into(), ..row }).unwrap();
        }
    }

    fn plan_on(&self, targets: &[u64]) -> Plan {
        self.plan(ClusterTopology::read(&self.connection).unwrap(), targets)
    }

    fn set_copies(&self, number: u64, copies: u32) {
        let row = chunk::find(&self.connection, attempt(number)).unwrap().unwrap();
        chunk::set_copies(&self.connection, &row, copies).unwrap();
    }
}

/// The reduction that the plan reports; empty if there is none.
fn reduction(plan: &Plan) -> &str {
    plan.needs_acceptance.as_ref().map_or("", |text| text.split_once("loss of ").unwrap().1.split_once(';').unwrap().0)
}

#[test]
fn coding_that_lowers_any_tolerance_begins_only_after_acceptance() {
    for (hosts, zones, targets, copies, code, expected) in [
        ("aaaaa", "xxxxx", &ALL[..], 2, "2+1", ""),
        ("ababc", "xxxxx", &ALL, 2, "2+1", ""),
        ("ababa", "xyxyx", &ALL, 2, "2+2", ""),
        ("ababa", "xxxxx", &ALL, 2, "2+1", "0 instead of 1 hosts"),
        ("abcde", "xyxyx", &ALL, 2, "2+1", "0 instead of 1 zones"),
        // The third replica is not written yet.
        ("aaaaa", "xxxxx", &ALL, 3, "2+1", "1 instead of 2 nodes"),
        // The third host is down or full.
        ("ababc", "xxxxx", &ALL[..4], 2, "2+1", "0 instead of 1 hosts"),
    ] {
        let mut log = Log::with_file();
        log.label(hosts, zones);
        log.set_copies(1, copies);
        for (is_accepted, expected) in [(false, expected), (true, ""), (false, expected)] {
            log.assign(code, None, is_accepted);
            let plan = log.plan_on(targets);
            assert_eq!(reduction(&plan), expected, "{hosts} {zones} {code}");
            assert_eq!([plan.begin.is_empty(), plan.waiting.is_empty()], [!expected.is_empty(); 2]);
        }
    }
}

#[test]
fn replicas_stay_if_the_fragments_turn_out_to_share_a_host() {
    let (mut log, _) = Log::with_fragments(4);
    log.assign("2+2", None, false);
    assert_eq!(log.plan_on(&ALL).complete.len(), 1);
    log.label("abaac", "xxxxx");
    let plan = log.plan_on(&ALL);
    assert_eq!((reduction(&plan), plan.complete.len(), plan.abort.len()), ("0 instead of 1 hosts", 0, 1));
    assert_eq!(log.convert("finish"), Some(Task::Finish));

    consensus::set_level_of_tables(&log.connection, upgrade::ERASURE).unwrap();
    assert_eq!(log.convert("finish"), Some(Task::None), "an old log replays without the check");
}

#[test]
fn coded_chunk_keeps_its_code_if_the_next_code_survives_less_unless_coding_is_off() {
    for (code, expected) in [("off", ""), ("3+2", "1 instead of 2 nodes and 0 instead of 1 hosts")] {
        let (mut log, _) = Log::coded();
        log.label("ababa", "xxxxx");
        log.assign(code, None, false);
        let plan = log.plan_on(&ALL);
        assert_eq!((reduction(&plan), plan.revert.len()), (expected, usize::from(expected.is_empty())));
        log.set_policy(code);
        assert_eq!(log.plan_on(&ALL).revert, [attempt(1)]);
    }
}

#[test]
fn damaged_stripe_gets_replicas_but_keeps_its_fragments_until_acceptance() {
    let (mut log, stored) = Log::coded();
    log.label("aaaaa", "xxxxx");
    log.damage(4, stored[3]);
    log.assign("2+1", None, false);
    assert_eq!(log.plan_on(&ALL).revert, [attempt(1)]);
    log.convert("revert");
    for node in [1, 2] {
        log.store(node, attempt(1)).unwrap();
    }
    assert_eq!((reduction(&log.plan_on(&ALL)), log.convert("release")), ("1 instead of 2 nodes", Some(Task::Release)));
    log.set_policy("off");
    assert_eq!(log.convert("release"), None);
}

#[test]
fn held_chunks_delay_no_others_and_stay_reported() {
    let mut log = Log::with_sealed(NODES, &Vec::from_iter(1..=257));
    log.record_outcome(1, true);
    (1..=256).for_each(|number| log.set_copies(number, 3));
    log.assign("2+1", None, false);
    let first = log.plan_on(&ALL);
    let second = log.plan_from(first.cursors, ClusterTopology::read(&log.connection).unwrap(), &ALL);
    assert!(first.begin.is_empty() && first.needs_acceptance.is_some());
    assert_eq!((second.begin, second.needs_acceptance), (vec![attempt(257)], first.needs_acceptance));
}

#[test]
fn upgrade_fetches_the_policies_again_if_chunks_have_any() {
    for (log, scan) in [(Log::with_file(), 0), (Log::coded().0, row::NUMBER_MAX)] {
        log.connection.execute_batch("DROP TABLE accepted_conversions").unwrap();
        log.connection.execute_batch(include_str!("../../tolerance.sql")).unwrap();
        assert_eq!(log.counter(counter::TIER_SCAN), scan);
    }
}

#[test]
fn copy_that_moves_away_counts_as_repaired_and_its_replacement_as_stored() {
    let compare = |log: &Log| {
        log.label("abcde", "xxxxx");
        let topology = ClusterTopology::read(&log.connection).unwrap();
        let version = VersionId::new(1);
        let measured = measure(&log.connection, &topology, version).unwrap();
        assert!(!measured.in_tier);
        let chunks = manifest::placed_chunks(&log.connection, version, 0, 1).unwrap();
        [measured.tolerance.unwrap(), as_stored(&topology, &chunks[0])]
    };
    let surviving = |failures| Tolerance { nodes: failures, hosts: failures, zones: 0 };
    let replicated = Log::with_file();
    replicated.set_copies(1, 3);
    assert_eq!(compare(&replicated), [2, 1].map(surviving));
    assert_eq!(compare(&Log::coded().0), [2, 2].map(surviving));
}
