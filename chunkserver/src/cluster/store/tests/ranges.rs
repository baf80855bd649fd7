//! The sums that inventories compare.

use common::ids::{AttemptId, ReplicaId};
use common::lifecycle::Replica;
use common::time::{Clock, Instant};

use super::log::{Log, attempt, chunk, seal};
use crate::cluster::store::replica::{self, ReplicaRow};
use crate::cluster::store::{disk, replica_range};
use crate::replica_sum::{ReplicaSum, range_of};

#[test]
fn a_range_is_equal_if_the_log_has_the_same_and_nothing_before_it() {
    let mut log = Log::with_nodes(1);
    let upload = log.open(1);
    let chunks = [5, 6, 2000, 9000].iter().map(|sequence| chunk(*sequence, &[1])).collect();
    log.apply(seal(1, upload, chunks));
    let first = |sequence: u64| range_of(attempt(sequence));
    let range = |sequences: &&[u64]| -> (AttemptId, ReplicaSum) {
        let replicas = sequences.iter().map(|sequence| ReplicaSum::of(ReplicaId::first(attempt(*sequence))));
        (first(sequences[0]), replicas.sum())
    };
    let disk = disk::all(&log.connection).unwrap()[0].disk;
    let compare = |after: Option<u64>, ranges: &[&[u64]]| {
        let ranges: Vec<_> = ranges.iter().map(range).collect();
        replica_range::equal(&log.connection, disk, after.map(first), &ranges).unwrap()
    };
    assert_eq!(compare(None, &[&[5, 6], &[2000], &[9000]]), [0, 1, 2]);
    assert_eq!(compare(Some(5), &[&[2000], &[9000]]), [0, 1], "the next part");
    assert_eq!(compare(None, &[&[5], &[2000], &[9000]]), [1, 2], "a replica has vanished");
    assert_eq!(compare(None, &[&[5, 7], &[2000], &[9000]]), [1, 2], "another one is there");
    assert_eq!(compare(None, &[&[5, 6], &[9000]]), [0], "a whole range has vanished");
    assert_eq!(compare(None, &[&[5, 6], &[4000], &[9000]]), [0, 2], "another range is there in its place");
}

/// Measures a new leader's cost of comparing an unchanged node with a million small chunks, and the cost that the range
/// sums add to a seal.
#[test]
#[ignore = "a measurement"]
fn a_million_replicas_are_compared_in_one_go() {
    const CHUNKS: u64 = 10_000;
    let (mut log, clock) = (Log::with_nodes(2), Clock::real());
    let timed = |what: &str, begun: Instant| println!("{what}: {:?}", clock.now().since(begun));
    let begun = clock.now();
    for upload in 1..=100 {
        let number = log.open(upload);
        let chunks = (upload * CHUNKS..(upload + 1) * CHUNKS).map(|sequence| chunk(sequence, &[1, 2])).collect();
        log.apply(seal(upload, number, chunks));
    }
    timed("100 seals of 10,000 chunks", begun);
    let disk = disk::all(&log.connection).unwrap()[0].disk;

    let begun = clock.now();
    let mut ranges: Vec<(AttemptId, ReplicaSum)> = Vec::new();
    for sequence in CHUNKS..101 * CHUNKS {
        let (first, one) = (range_of(attempt(sequence)), ReplicaSum::of(ReplicaId::first(attempt(sequence))));
        match ranges.last_mut() {
            Some((last, sum)) if *last == first => *sum = *sum + one,
            _ => ranges.push((first, one)),
        }
    }
    timed("the node adds up a million replicas", begun);
    let begun = clock.now();
    let equal = replica_range::equal(&log.connection, disk, None, &ranges).unwrap();
    timed("the leader compares them", begun);
    assert_eq!(equal.len(), ranges.len());

    let begun = clock.now();
    let mut after = None;
    loop {
        let page = replica::between(&log.connection, disk, (after, None), Replica::ALL, CHUNKS as u32).unwrap();
        after = page.last().map(ReplicaRow::id);
        if after.is_none() {
            break;
        }
    }
    timed("for comparison, the leader reads their rows in 100 pages", begun);

    const SMALL: u64 = 5000;
    let begun = clock.now();
    for upload in 101..101 + SMALL {
        let number = log.open(upload);
        log.apply(seal(upload, number, vec![chunk(2_000_000 + upload, &[1, 2])]));
    }
    timed("5,000 uploads of one chunk", begun);
    let begun = clock.now();
    for sequence in 0..2 * SMALL {
        let (first, one) = (range_of(attempt(sequence)), ReplicaSum::of(ReplicaId::first(attempt(sequence))));
        replica_range::change(&log.connection, disk, first, |known| known + one).unwrap();
    }
    timed("of which the sums take", begun);
}
