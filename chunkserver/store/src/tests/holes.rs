//! Blocks of zeros take no space, and the store counts the space that the file system reports.

use std::os::unix::fs::MetadataExt;

use common::disk::OpenMode;
use common::ids::Epoch;
use common::units::{BLOCK_BYTES, ByteCount};
use dbfs_tests::simulated_disk::Faults;

use super::super::Store;
use super::super::error::Error;
use super::super::schema::{BLOCK, PAGE};
use super::compaction::compact;
use super::encrypted::keys;
use super::lab::{Lab, SPARSE, ZEROS, append_all, assert_stored, begin, open_simulated, read, replica, write};

const MIB: usize = 1 << 20;
/// Packed, batched and streamed records, with whole and short last blocks.
const LENGTHS: [usize; 6] = [100, 40_000, BLOCK_BYTES, 500_001, MIB, 2 * MIB + 50_000];

fn records() -> impl Iterator<Item = (u64, usize)> {
    (ZEROS..).zip(LENGTHS).chain((SPARSE..).zip(LENGTHS))
}

/// The space that the segments take according to the index.
fn counted_bytes(store: &Store) -> u64 {
    store.0.index.read(|content| content.disks.values().map(|disk| disk.bytes()).sum())
}

/// The space that the segments take on the simulated disk.
async fn allocated_bytes(lab: &Lab) -> u64 {
    let copy = lab.fork(0);
    lose_files(&copy, |name| !name.starts_with("segment-"));
    let space = copy.disk().disk().space().await.unwrap();
    space.total.get() - space.available.get()
}

fn lose_files(lab: &Lab, is_lost: impl Fn(&str) -> bool) {
    for name in lab.disk().names().iter().filter(|name| is_lost(name)) {
        lab.disk().lose(name);
    }
}

async fn check_space_through_restarts(lab: Lab) {
    let mut store = lab.open().await.0;
    let empty = store.usage()[0].used.get();
    for (sequence, length) in records() {
        write(&store, sequence, length).await.unwrap();
    }
    let counted = counted_bytes(&store);
    assert!(counted < 2 * MIB as u64, "{counted}");
    assert_eq!(store.usage()[0].used.get(), empty + counted);
    // The starts replay the segments, load a checkpoint, and scan without a checkpoint.
    for start in 0..3 {
        lose_files(&lab, |name| start == 2 && name.starts_with("checkpoint-"));
        let reports;
        (store, reports) = lab.after_kill().await;
        assert_eq!(reports[0].scanned_bytes == 0, start == 1);
        assert_eq!([counted_bytes(&store), allocated_bytes(&lab).await], [counted; 2], "start {start}");
    }
    for (sequence, length) in records() {
        assert_stored(&store, sequence, length).await;
        store.drop_replicas(Epoch::new(1), &[replica(sequence)]).await.unwrap();
        compact(&store).await;
        assert_eq!(counted_bytes(&store) / BLOCK, allocated_bytes(&lab).await / BLOCK, "record {sequence}");
    }
    assert_eq!(counted_bytes(&store), 0);
}

#[tokio::test]
async fn holes_are_neither_allocated_nor_counted() {
    check_space_through_restarts(Lab::simulated(1, 1).with_group_commit()).await;
}

#[tokio::test]
async fn encrypted_records_have_holes() {
    let mut lab = Lab::simulated(1, 1);
    lab.config_mut().keys = keys(&['a']);
    check_space_through_restarts(lab).await;
}

#[tokio::test]
async fn holes_need_neither_punching_nor_direct_io() {
    let lab = Lab::simulated(1, 1).with_group_commit();
    lab.disk().refuse_direct_io();
    lab.disk().set_faults(Faults { no_holes: true, ..Faults::default() });
    check_space_through_restarts(lab).await;
}

#[tokio::test]
async fn real_directory_takes_more_zeros_than_its_capacity() {
    let mut lab = Lab::real(std::env::temp_dir(), true);
    let store = lab.open().await.0;
    for sequence in ZEROS..ZEROS + 10 {
        write(&store, sequence, 8 * MIB).await.unwrap();
    }
    assert_stored(&store, ZEROS, 8 * MIB).await;
    let files = std::fs::read_dir(&lab.config_mut().directories[0].path).unwrap().map(Result::unwrap);
    let segments = files.filter(|file| file.file_name().to_string_lossy().starts_with("segment-"));
    let allocated: u64 = segments.map(|file| file.metadata().unwrap().blocks() * 512).sum();
    assert!(allocated < 4 * MIB as u64, "{allocated}");
}

#[tokio::test]
async fn abandoned_bytes_do_not_show_through_holes() {
    let lab = Lab::simulated(1, 1);
    lab.disk().set_faults(Faults { no_holes: true, ..Faults::default() });
    let store = lab.open().await.0;
    let mut abandoned = begin(&store, 1, 2 * MIB).await.unwrap();
    append_all(&mut abandoned, 1, MIB, 16).await.unwrap();
    drop(abandoned);
    while store.usage()[0].in_flight.get() > 0 {
        tokio::task::yield_now().await;
    }
    write(&store, ZEROS, MIB).await.unwrap();
    assert_eq!(store.segments(store.usage()[0].disk).count, 1);
    assert_stored(&lab.after_power_cut().await.0, ZEROS, MIB).await;
}

#[tokio::test]
async fn data_that_becomes_a_hole_is_damage() {
    let (lab, store) = open_simulated(1, 1).await;
    write(&store, SPARSE, MIB).await.unwrap();
    let name = lab.disk().names().into_iter().find(|name| name.starts_with("segment-")).unwrap();
    let file = lab.disk().disk().open(&name, OpenMode::Update).await.unwrap();
    file.punch(2 * PAGE + 3 * BLOCK, BLOCK).await.unwrap();
    assert!(matches!(store.verify(replica(SPARSE)).await, Err(Error::Corrupt { block: 3, .. })));
    let store = lab.after_kill().await.0;
    assert!(read(&store, SPARSE).await.is_err());
    assert_eq!(counted_bytes(&store), allocated_bytes(&lab).await + BLOCK);
}

#[tokio::test]
async fn compaction_weighs_records_without_their_holes() {
    for (dropped, records_left) in [(1, 1), (ZEROS, 2)] {
        let mut lab = Lab::simulated(1, 1);
        lab.config_mut().segment_bytes = ByteCount::mib(4);
        lab.disk().set_faults(Faults { no_holes: true, ..Faults::default() });
        let store = lab.open().await.0;
        write(&store, 1, 200_000).await.unwrap();
        write(&store, ZEROS, 4 * MIB).await.unwrap();
        store.drop_replicas(Epoch::new(1), &[replica(dropped)]).await.unwrap();
        compact(&store).await;
        assert_eq!(store.usage()[0].records, records_left);
        assert_eq!(counted_bytes(&store), allocated_bytes(&lab).await);
    }
}

#[tokio::test]
async fn damaged_list_of_holes_is_rebuilt_from_the_segments() {
    let (lab, store) = open_simulated(1, 1).await;
    write(&store, SPARSE, MIB).await.unwrap();
    store.checkpoint().await.unwrap();
    let name = lab.disk().names().into_iter().rfind(|name| name.starts_with("checkpoint-")).unwrap();
    assert!(lab.disk().flip(&name, 2 * PAGE + 37, 1));
    let (store, reports) = lab.after_kill().await;
    assert!(reports[0].problems[0].contains("is damaged"), "{reports:?}");
    assert_eq!(counted_bytes(&store), allocated_bytes(&lab).await);
}
