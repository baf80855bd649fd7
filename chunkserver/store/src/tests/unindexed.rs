//! Tests the search for records that are missing from the index.

use common::ids::{Epoch, ReplicaId};

use super::super::Store;
use super::lab::{
    assert_each_stored, assert_stored, attempt, copy, open_simulated, read, replica, write_copy, write_each,
};

/// A record length at which three records fill a segment.
const LENGTH: usize = 200_000;

/// Removes a record from the index, to simulate a bug.
fn lose_entry(store: &Store, lost: ReplicaId) {
    store.0.index.write(|content| {
        let entry = content.records.remove(lost).unwrap();
        let segment = content.disk(entry.disk).segments.get_mut(&entry.segment).unwrap();
        assert!(segment.sealed, "the segment still takes records");
        segment.records -= 1;
        segment.bytes -= entry.extent.bytes();
    });
}

async fn enter_unindexed(store: &Store) -> usize {
    let mut entered = 0;
    for disk in store.usage() {
        for gap in store.gaps(disk.disk) {
            entered += store.enter_unindexed(&gap).await.unwrap();
        }
    }
    entered
}

#[tokio::test]
async fn a_record_that_the_index_lacks_is_found_in_its_segment() {
    let (lab, store) = open_simulated(31, 1).await;
    write_each(&store, 0..12, LENGTH).await;
    write_copy(&store, copy(1, 2), LENGTH).await.unwrap();
    assert_eq!(enter_unindexed(&store).await, 0);

    // The first record of its segment, one in the middle, and the last.
    let lost = [0, 4, 8];
    lost.into_iter().for_each(|sequence| lose_entry(&store, replica(sequence)));
    // The next start loads this checkpoint and does not rescan the segments that it covers.
    store.checkpoint().await.unwrap();
    let store = lab.after_power_cut().await.0;
    for sequence in lost {
        assert!(store.stored(attempt(sequence)).await.is_err());
    }
    let records = store.usage()[0].records;
    assert_eq!(enter_unindexed(&store).await, lost.len());
    assert_eq!(store.usage()[0].records, records + lost.len() as u64);
    assert_each_stored(&store, 0..12, LENGTH).await;
    assert_eq!(enter_unindexed(&store).await, 0);
    let store = lab.after_power_cut().await.0;
    assert_stored(&store, 4, LENGTH).await;
}

#[tokio::test]
async fn dropped_records_are_not_reindexed() {
    let (_lab, store) = open_simulated(32, 1).await;
    write_each(&store, 0..9, LENGTH).await;
    let epoch = Epoch::new(1);
    store.drop_replicas(epoch, &[replica(1)]).await.unwrap();
    lose_entry(&store, replica(4));
    store.drop_replicas(epoch, &[replica(4)]).await.unwrap();
    assert_eq!(enter_unindexed(&store).await, 0);
    for sequence in [1, 4] {
        assert!(read(&store, sequence).await.is_err());
    }
    assert_eq!(store.inventory(None, None, 20).len(), 7);
    let is_forgotten = store.0.index.read(|content| !content.has_record_or_writer(replica(4)));
    assert!(is_forgotten, "its space is reclaimed");
}
