//! Tests compaction on file systems that cannot punch holes.

use common::ids::{Epoch, ReplicaId};
use common::units::ByteCount;
use dbfs_tests::simulated_disk::Faults;

use super::super::Store;
use super::super::compaction::Compactor;
use super::lab::{Lab, assert_each_stored, assert_stored, read, replica, write, write_each};

const LENGTH: usize = 200_000;

fn no_holes() -> Faults {
    Faults { no_holes: true, ..Faults::default() }
}

/// Opens a store whose segments are so large that a test's records do not fill them.
async fn open() -> (Lab, Store) {
    let mut lab = Lab::simulated(1, 1);
    lab.config_mut().segment_bytes = ByteCount::mib(16);
    lab.disk().set_faults(no_holes());
    let store = lab.open().await.0;
    (lab, store)
}

async fn drop_records(store: &Store, sequences: impl Iterator<Item = u64>) {
    let replicas: Vec<ReplicaId> = sequences.map(replica).collect();
    assert_eq!(store.drop_replicas(Epoch::new(1), &replicas).await.unwrap().left, 0);
}

/// Runs several steps, because the batcher seals its segment between them.
pub(super) async fn compact(store: &Store) {
    let handle = store.0.disks().next().unwrap();
    for _ in 0..20 {
        Compactor::default().step(handle).await;
        tokio::task::yield_now().await;
    }
}

/// The total size of the segment pages that contain a non-zero byte.
fn written_bytes(lab: &Lab) -> usize {
    let names = lab.disk().names().into_iter().filter(|name| name.starts_with("segment-"));
    let pages = |content: Vec<u8>| content.chunks(4096).filter(|page| page.iter().any(|byte| *byte != 0)).count();
    names.map(|name| pages(lab.disk().content(&name).unwrap()) * 4096).sum()
}

#[tokio::test]
async fn open_segments_without_live_records_are_deleted() {
    let (lab, store) = open().await;
    write(&store, 0, LENGTH).await.unwrap();
    write(&store, 1, 100).await.unwrap();
    drop_records(&store, 0..2).await;
    assert!(written_bytes(&lab) > LENGTH);
    compact(&store).await;
    assert_eq!((written_bytes(&lab), store.usage()[0].records), (0, 0));
    write(&store, 2, 100).await.unwrap();
    assert_stored(&store, 2, 100).await;
}

#[tokio::test]
async fn a_segment_is_copied_without_its_dropped_records() {
    let (lab, store) = open().await;
    write_each(&store, 0..12, LENGTH).await;
    let available = async || lab.disk().disk().space().await.unwrap().available.get();
    for (dropped, left) in [(vec![0, 2, 3, 5, 6, 8, 9, 11], vec![1, 4, 7, 10]), (vec![4], vec![1, 7, 10])] {
        drop_records(&store, dropped.iter().copied()).await;
        let before = available().await;
        compact(&store).await;
        assert!(available().await >= before + (dropped.len() * LENGTH) as u64);
        assert_eq!(store.usage()[0].records, left.len() as u64);
        assert_each_stored(&store, left, LENGTH).await;
    }
}

#[tokio::test]
async fn dropped_bytes_count_as_being_reclaimed_until_they_are_compacted() {
    let (lab, store) = open().await;
    write_each(&store, 0..12, LENGTH).await;
    drop_records(&store, 0..1).await;
    assert_eq!(store.reclaiming_bytes(), 0, "the open segment is not compacted for so few bytes");
    drop_records(&store, 1..8).await;
    let reclaiming = store.reclaiming_bytes();
    assert!((8 * LENGTH as u64..9 * LENGTH as u64).contains(&reclaiming), "{reclaiming}");
    lab.disk().restart();
    lab.disk().set_faults(no_holes());
    let (store, _) = lab.open().await;
    assert_eq!(store.reclaiming_bytes(), reclaiming);
    compact(&store).await;
    assert_eq!((store.reclaiming_bytes(), store.usage()[0].records), (0, 4));
}

#[tokio::test]
async fn a_power_cut_during_compaction_loses_and_revives_nothing() {
    for step in 1.. {
        let (lab, store) = open().await;
        write_each(&store, 0..8, LENGTH).await;
        store.checkpoint().await.unwrap();
        drop_records(&store, 1..7).await;
        lab.disk().set_faults(Faults { power_cut_at: Some(lab.disk().steps() + step), ..no_holes() });
        compact(&store).await;
        let was_cut = lab.disk().is_without_power();
        lab.disk().restart();
        lab.disk().set_faults(no_holes());
        let (store, reports) = lab.open().await;
        assert!(reports[0].lost.is_empty(), "step {step}");
        compact(&store).await;
        assert!(written_bytes(&lab) < 3 * LENGTH, "step {step}");
        assert_stored(&store, 0, LENGTH).await;
        assert_stored(&store, 7, LENGTH).await;
        assert!(read(&store, 3).await.is_err(), "step {step}");
        if !was_cut {
            break;
        }
    }
}
