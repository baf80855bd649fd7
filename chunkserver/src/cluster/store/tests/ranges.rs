//! Tests the checksums of replica ranges, which inventories compare with the disks.

use common::ids::{AttemptId, ReplicaId};

use super::log::{Log, attempt, chunk, seal};
use crate::cluster::store::{disk, replica_range};
use crate::replica_sum::{ReplicaSum, range_of};

#[test]
fn range_matches_only_with_equal_replicas_and_no_skipped_range() {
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
        replica_range::matching_ranges(&log.connection, disk, after.map(first), &ranges).unwrap()
    };
    assert_eq!(compare(None, &[&[5, 6], &[2000], &[9000]]), [0, 1, 2]);
    assert_eq!(compare(Some(5), &[&[2000], &[9000]]), [0, 1], "the list starts after the first range");
    assert_eq!(compare(None, &[&[5], &[2000], &[9000]]), [1, 2], "a replica has vanished");
    assert_eq!(compare(None, &[&[5, 7], &[2000], &[9000]]), [1, 2], "a replica differs");
    assert_eq!(compare(None, &[&[5, 6], &[9000]]), [0], "a whole range has vanished");
    assert_eq!(compare(None, &[&[5, 6], &[4000], &[9000]]), [0, 2], "a range was replaced by another");
}
