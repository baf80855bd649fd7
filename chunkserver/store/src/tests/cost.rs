//! The disk operations of a read, and the cost of periodic work on a disk with many records: no task holds the index
//! lock or a thread for a whole pass over them.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use common::ids::{ClusterUploadSeq, VersionId};
use dbfs_tests::simulated_disk::Call;

use super::super::Store;
use super::super::index::{DiskNumber, Entry, Segment, SegmentId, State};
use super::super::record::Layout;
use super::super::schema::Extent;
use super::lab::{open_simulated, payload, read_range, replica, write};

const RECORDS: u64 = 50_000;

async fn with_many_records() -> Store {
    let (_lab, store) = open_simulated(1, 1).await;
    store.0.index.write(|content| {
        let segment = Segment { seed: 1, end: 4096, sealed: true, records: 0, bytes: 0 };
        content.disk(DiskNumber(0)).segments.insert(SegmentId(9), segment);
        for sequence in 0..RECORDS {
            let entry = Entry {
                disk: DiskNumber(0),
                segment: SegmentId(9),
                extent: Extent { start: 1, count: 1 },
                length: 9,
                layout: Layout::Packed,
                state: State::Stored,
                upload: ClusterUploadSeq::new(sequence),
                version: VersionId::new(sequence),
                index: 0,
            };
            content.insert_record(replica(sequence), entry, 0).unwrap();
        }
    });
    store
}

#[tokio::test]
async fn first_read_of_a_record_of_one_part_is_one_disk_read() {
    let (lab, store) = open_simulated(1, 1).await;
    for (sequence, length) in (0..).zip([1, 3000, 4096, 65_536, 100_001, 256 << 10, 1 << 20]) {
        write(&store, sequence, length).await.unwrap();
        let before = lab.disk().calls();
        assert!(read_range(&store, sequence, 0..length as u64).await.unwrap() == payload(sequence, length));
        let reads = lab.disk().calls_from(before).into_iter().filter(|call| *call == Call::Read);
        assert_eq!(reads.count(), 1, "{length} bytes");
    }
}

#[tokio::test]
async fn a_checkpoint_lets_others_run_while_it_copies_the_index() {
    let store = with_many_records().await;
    let mut checkpoint = std::pin::pin!(store.checkpoint());
    let mut turns = 0;
    loop {
        tokio::select! {
            biased;
            written = &mut checkpoint => break written.unwrap(),
            () = tokio::task::yield_now() => turns += 1,
        }
    }
    assert!(turns > 1000, "{turns}");
}

#[tokio::test]
async fn inventory_does_not_block_writers() {
    let store = with_many_records().await;
    let (is_written, seen) = (AtomicBool::new(false), AtomicUsize::new(0));
    let (index, written) = (&store.0.index, &is_written);
    std::thread::scope(|scope| {
        // The filter rejects everything, as it would for a disk that has none of the records.
        let found = store.0.list(None, None, 1, |_| {
            match seen.fetch_add(1, Ordering::SeqCst) as u64 {
                0 => drop(scope.spawn(move || index.write(|_| written.store(true, Ordering::SeqCst)))),
                count if count == RECORDS - 1 => assert!(written.load(Ordering::SeqCst)),
                // A busy machine needs time to start the thread.
                _ if !written.load(Ordering::SeqCst) => std::thread::yield_now(),
                _ => {}
            }
            false
        });
        assert!(found.is_empty());
    });
}
