//! The body of the `inventory` benchmark. It is in the library because it needs the private tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "an unexpected value ends the measurement")]

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "tests/log.rs"]
mod log;

use common::ids::{AttemptId, ReplicaId};
use common::lifecycle::Replica;
use common::time::{Clock, Instant};

use crate::cluster::store::replica::{self, ReplicaRow};
use crate::cluster::store::{disk, replica_range};
use crate::replica_sum::{ReplicaSum, range_of};
use log::{Log, attempt, chunk, seal};

/// Prints the time that a new leader needs to compare an unchanged node's inventory with the log. The node has a
/// million small chunks. Also prints the time that seals spend updating the range sums for this comparison.
pub fn measure_inventory() {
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
    let equal = replica_range::matching_ranges(&log.connection, disk, None, &ranges).unwrap();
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
    timed("the leader reads their rows", begun);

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
        replica_range::update_sum(&log.connection, disk, first, |known| known + one).unwrap();
    }
    timed("of which the sums take", begun);
}
