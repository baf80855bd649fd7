//! Tests the checksums of replica ranges, which inventories compare with the disks.

use common::ids::{AttemptId, ReplicaId};
use common::time::Clock;

use super::log::{Log, attempt, chunk};
use crate::cluster::store::{disk, replica_range};
use crate::replica_sum::{ReplicaSum, range_of};

#[test]
fn range_matches_only_with_equal_replicas_and_no_skipped_range() {
    let mut log = Log::with_nodes(1);
    log.open_and_seal_with(2, 1, [5, 6, 2000, 9000].map(|sequence| chunk(sequence, &[1])).to_vec());
    let first = |sequence: u64| range_of(attempt(sequence));
    let range = |sequences: &&[u64]| -> (AttemptId, ReplicaSum) {
        let replicas = sequences.iter().map(|sequence| ReplicaSum::of(ReplicaId::first(attempt(*sequence))));
        (first(sequences[0]), replicas.sum())
    };
    let disk = disk::all(&log.connection).unwrap()[0].disk;
    let compare = |after: Option<u64>, ranges: &[&[u64]]| {
        let ranges: Vec<_> = ranges.iter().map(range).collect();
        replica_range::matching_ranges(&log.connection, disk, after.map(first), &ranges).unwrap()
    };
    assert_eq!(compare(None, &[&[5, 6], &[2000], &[9000]]), [0, 1, 2]);
    assert_eq!(compare(Some(5), &[&[2000], &[9000]]), [0, 1], "the list starts after the first range");
    assert_eq!(compare(None, &[&[5], &[2000], &[9000]]), [1, 2], "a replica has vanished");
    assert_eq!(compare(None, &[&[5, 7], &[2000], &[9000]]), [1, 2], "a replica differs");
    assert_eq!(compare(None, &[&[5, 6], &[9000]]), [0], "a whole range has vanished");
    assert_eq!(compare(None, &[&[5, 6], &[4000], &[9000]]), [0, 2], "a range was replaced by another");
}

/// Prints the time that a new leader needs to compare the inventory of an unchanged node with the metadata.
#[test]
#[ignore = "a measurement; run it with --nocapture"]
fn ranges_of_a_million_replicas_match() {
    const CHUNKS: u64 = 10_000;
    let mut log = Log::with_nodes(2);
    for upload in 1..=100 {
        log.open_and_seal(upload, &Vec::from_iter(upload * CHUNKS..(upload + 1) * CHUNKS));
    }
    let mut ranges: Vec<(AttemptId, ReplicaSum)> = Vec::new();
    for sequence in CHUNKS..101 * CHUNKS {
        let (first, one) = (range_of(attempt(sequence)), ReplicaSum::of(ReplicaId::first(attempt(sequence))));
        match ranges.last_mut() {
            Some((last, sum)) if *last == first => *sum = *sum + one,
            _ => ranges.push((first, one)),
        }
    }
    let (disk, clock) = (disk::all(&log.connection).unwrap()[0].disk, Clock::real());
    let begun = clock.now();
    let matching = replica_range::matching_ranges(&log.connection, disk, None, &ranges).unwrap();
    println!("the leader compared {} ranges in {:?}", ranges.len(), clock.now().since(begun));
    assert_eq!(matching.len(), ranges.len());
}
