//! Tests of a disk that refuses operations. The disk recovers after a temporary error, but stays read-only after a
//! failed fsync. The other disks keep working.

use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::time::Clock;
use dbfs_tests::simulated_disk::{Call, Faults, SimulatedDisk};

use super::super::Store;
use super::lab::{assert_stored, attempt, open_simulated, read, replica, write, write_each};

fn reason(store: &Store) -> Option<String> {
    store.usage()[0].refuses_because.clone()
}

#[tokio::test]
async fn descriptor_exhaustion_refuses_writes_with_a_reason_and_recovers() {
    let (lab, store) = open_simulated(41, 1).await;
    write(&store, 0, 100_000).await.unwrap();
    write(&store, 1, 700).await.unwrap();
    lab.disk().set_faults(Faults { no_descriptors: true, ..Faults::default() });
    let mut refused = 0;
    // Idle segments take some of the records; those that need a new file are refused.
    for sequence in 10..20 {
        match write(&store, sequence, 400_000).await {
            Ok(_) => assert!(store.stored(attempt(sequence)).await.is_ok() || reason(&store).is_some()),
            Err(error) => {
                refused += 1;
                assert_eq!(error.kind(), Kind::Retry, "{error}");
            }
        }
    }
    assert!(refused > 5, "{refused} refused");
    let _ = store.checkpoint().await;
    store.0.retry_all_disks().await;
    assert!(reason(&store).unwrap().contains("Too many open files"), "{:?}", reason(&store));
    assert!(store.suspects(9).is_empty());
    lab.disk().set_faults(Faults::default());
    store.0.retry_all_disks().await;
    assert_eq!(reason(&store), None);
    write(&store, 30, 400_000).await.unwrap();
    assert_stored(&store, 0, 100_000).await;
    store.checkpoint().await.unwrap();
    let (store, reports) = lab.after_power_cut().await;
    assert!(reports[0].problems.is_empty(), "{reports:?}");
    assert_stored(&store, 0, 100_000).await;
    assert_stored(&store, 30, 400_000).await;
}

#[tokio::test]
async fn disk_recovers_from_write_errors_but_not_from_a_failed_fsync() {
    for (call, comes_back) in [(Call::Write, true), (Call::Allocate, true), (Call::Sync, false)] {
        let (lab, store) = open_simulated(42, 1).await;
        write(&store, 0, 100_000).await.unwrap();
        let before = lab.disk().calls();
        write(&store, 1, 100_000).await.unwrap();
        let calls = lab.disk().calls_from(before + 1);
        let at = calls.iter().position(|one| *one == call).unwrap() as u64 + 1;
        let first = lab.disk().calls() + at;
        lab.disk().set_faults(Faults { calls_failing: vec![(first..first + 1, libc::EIO)], ..Faults::default() });
        assert_eq!(write(&store, 2, 100_000).await.unwrap_err().kind(), Kind::Retry);
        assert!(reason(&store).unwrap().contains("Input/output error"));
        assert_eq!(write(&store, 3, 100).await.unwrap_err().kind(), Kind::Retry);
        assert_stored(&store, 0, 100_000).await;
        store.0.retry_all_disks().await;
        assert_eq!(reason(&store).is_none(), comes_back, "{call:?}: {:?}", reason(&store));
        assert_eq!(write(&store, 4, 100).await.is_ok(), comes_back, "{call:?}");
        let (store, _) = lab.after_power_cut().await;
        assert_stored(&store, 1, 100_000).await;
        if comes_back {
            assert_stored(&store, 4, 100).await;
        }
    }
}

/// Running out of memory or file descriptors, or being denied access, does not mark a record as damaged.
#[tokio::test]
async fn only_media_errors_make_a_record_suspect() {
    for code in [libc::EMFILE, libc::ENOMEM, libc::EACCES, libc::ESTALE, libc::EINTR] {
        for length in [700, 200_000] {
            for from in 1..8 {
                for count in 1..4 {
                    let (lab, store) = open_simulated(43, 1).await;
                    write(&store, 0, length).await.unwrap();
                    let first = lab.disk().calls() + from;
                    lab.disk()
                        .set_faults(Faults { calls_failing: vec![(first..first + count, code)], ..Faults::default() });
                    let verified = store.verify(replica(0)).await;
                    assert!(verified.map_or_else(|error| error.kind() != Kind::Corrupt, |()| true));
                    if let Err(error) = read(&store, 0).await {
                        assert_eq!(error.kind(), Kind::Retry, "{error}");
                    }
                    lab.disk().set_faults(Faults::default());
                    assert!(store.suspects(1).is_empty(), "{code} {length} {from} {count}");
                    assert_stored(&store, 0, length).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn failing_disk_does_not_block_drops_on_other_disks() {
    let (lab, store) = open_simulated(44, 2).await;
    write_each(&store, 0..12, 100_000).await;
    let ids: Vec<_> = store.usage().iter().map(|disk| disk.disk).collect();
    let on = |disk| -> Vec<_> {
        let items = store.inventory(Some(disk), None, 100);
        items.iter().map(|item| item.replica).collect()
    };
    let (broken, healthy) = (on(ids[0]), on(ids[1]));
    assert!(broken.len() > 2 && healthy.len() > 2);
    lab.disks()[0].set_faults(Faults { calls_failing: vec![(0..u64::MAX, libc::EIO)], ..Faults::default() });
    let all: Vec<_> = (0..12).map(replica).chain([replica(99)]).collect();
    for _ in 0..2 {
        let dropped = store.drop_replicas(Epoch::new(1), &all).await.unwrap();
        let mut done = dropped.replicas.clone();
        done.sort_unstable();
        let mut expected = healthy.clone();
        expected.push(replica(99));
        assert_eq!(done, expected);
        assert_eq!(dropped.left, broken.len());
        assert!(dropped.failure.is_some());
    }
    assert!(on(ids[1]).is_empty());
    assert_eq!(on(ids[0]), broken);
}

#[tokio::test]
async fn draining_disk_accepts_no_new_records() {
    let (_lab, store) = open_simulated(45, 2).await;
    let ids: Vec<_> = store.usage().iter().map(|disk| disk.disk).collect();
    store.set_draining(vec![ids[0]]);
    for sequence in 0..8 {
        write(&store, sequence, if sequence % 2 == 0 { 100 } else { 100_000 }).await.unwrap();
    }
    assert!(store.inventory(Some(ids[0]), None, 1).is_empty());
    assert!(reason(&store).unwrap().contains("drained"));
    store.set_draining(ids.clone());
    for length in [100, 100_000] {
        let refused = write(&store, 8, length).await.unwrap_err();
        assert!(refused.to_string().contains("drained"), "{refused}");
    }
    store.set_draining(vec![ids[1]]);
    write(&store, 8, 100).await.unwrap();
    assert_eq!(store.inventory(Some(ids[0]), None, 9).len(), 1);
}

/// A disk that could not be recovered at startup does not count as empty: a record that may be on it is not reported as
/// "not found".
#[tokio::test]
async fn record_is_not_reported_absent_while_a_disk_is_unrecovered() {
    let (lab, store) = open_simulated(45, 2).await;
    write_each(&store, 0..8, 100_000).await;
    drop(store);
    lab.disks().iter().for_each(SimulatedDisk::end_process);
    let first = lab.disk().calls() + 5;
    lab.disk().set_faults(Faults { calls_failing: vec![(first..u64::MAX, libc::EMFILE)], ..Faults::default() });
    let (store, _) = lab.open().await;
    assert!(reason(&store).is_some());
    for sequence in 0..8 {
        match read(&store, sequence).await {
            Ok(content) => assert_eq!(content.len(), 100_000),
            Err(error) => assert_eq!(error.kind(), Kind::Retry, "{error}"),
        }
    }
    let dropped = store.drop_replicas(Epoch::new(1), &[replica(0), replica(1)]).await.unwrap();
    assert_eq!(dropped.replicas.len(), 2);
    write(&store, 20, 100_000).await.unwrap();
    lab.disk().set_faults(Faults::default());
    store.0.retry_all_disks().await;
    assert_eq!(reason(&store), None);
    for sequence in 0..8 {
        match sequence {
            0 | 1 => assert_eq!(read(&store, sequence).await.unwrap_err().kind(), Kind::Conflict),
            _ => assert_stored(&store, sequence, 100_000).await,
        }
    }
    let (store, _) = lab.after_power_cut().await;
    assert!(read(&store, 0).await.is_err());
    assert_stored(&store, 7, 100_000).await;
    assert_stored(&store, 20, 100_000).await;
}

/// If a disk cannot sync, an epoch read from it counts as durable only once another disk has persisted it.
#[tokio::test]
async fn epoch_read_from_a_disk_that_cannot_sync_is_persisted_on_another() {
    let (lab, store) = open_simulated(46, 2).await;
    lab.disks()[1].set_faults(Faults { calls_failing: vec![(0..u64::MAX, libc::EIO)], ..Faults::default() });
    store.raise_epoch(Epoch::new(4)).await.unwrap();
    lab.disks().iter().for_each(SimulatedDisk::end_process);
    lab.disks()[1].set_faults(Faults::default());
    let next = lab.disk().steps() + 1;
    lab.disk().set_faults(Faults { errors_at: (next..next + 1000).collect(), ..Faults::default() });
    let (store, _) = lab.open().await;
    assert_eq!(store.epoch(), Epoch::new(4));
    store.raise_epoch(Epoch::new(4)).await.unwrap();
    lab.disks().iter().for_each(SimulatedDisk::restart);
    lab.disk().set_faults(Faults { no_descriptors: true, ..Faults::default() });
    let (store, _) = lab.open_as(super::lab::IDENTITY).await;
    assert_eq!(store.epoch(), Epoch::new(4), "the other disk persisted the epoch");
}

/// One bad sector loses one record. If nothing on a disk can be read, the whole disk is failed until it is readable
/// again.
#[tokio::test(start_paused = true)]
async fn unreadable_disk_fails_without_marking_its_records_suspect() {
    let (lab, store) = open_simulated(47, 1).await;
    write_each(&store, 0..12, 200_000).await;
    let segments = || lab.disk().names().into_iter().filter(|name| name.starts_with("segment-"));
    assert!(segments().count() > 3);
    let pages = |name: String| (0..200).map(move |page| (name.clone(), page * 4096));
    lab.disk().set_faults(Faults { unreadable: segments().flat_map(pages).collect(), ..Faults::default() });
    let is_failing = || store.usage()[0].is_failing;
    assert!(!is_failing());
    assert_eq!(read(&store, 3).await.unwrap_err().kind(), Kind::Retry);
    assert!(is_failing() && store.suspects(1).is_empty());
    let clock = Clock::real();
    for _ in 0..10 {
        store.0.retry_all_disks().await;
        assert!(is_failing(), "only the probe file is readable");
        clock.sleep(Duration::from_secs(60)).await;
    }
    let damaged = segments().next().unwrap();
    lab.disk().set_faults(Faults { unreadable: pages(damaged).collect(), ..Faults::default() });
    store.0.retry_all_disks().await;
    assert!(!is_failing());
    let mut lost = 0;
    for sequence in 0..12 {
        match store.verify(replica(sequence)).await {
            Ok(()) => {}
            Err(error) => {
                assert_eq!(error.kind(), Kind::Corrupt, "{error}");
                lost += 1;
            }
        }
    }
    assert!((1..4).contains(&lost) && store.suspects(9).len() == lost && !is_failing());
}
