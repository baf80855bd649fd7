//! Disks that hang, like a network mount whose server is down. The other disks keep working, and the hanging disk joins
//! when it responds. The test clock advances automatically whenever all tasks are waiting.

use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::units::Span;
use dbfs_tests::eventually_within;
use dbfs_tests::simulated_disk::{Faults, SimulatedDisk};
use tokio::task::JoinHandle;

use super::super::Store;
use super::lab::{IDENTITY, assert_each_stored, assert_stored, read, write};
use super::offline::{RECORDS, two_disks};

/// How long the tests wait, measured on the paused clock. Retrying an offline disk can take minutes.
const PATIENCE: Duration = Duration::from_secs(600);

/// Makes every call to the disk hang, starting with call number `from`.
fn hang(disk: &SimulatedDisk, from: u64) {
    disk.set_faults(Faults { calls_hanging: from..u64::MAX, ..Faults::default() });
}

fn maintain(store: &Store) -> (Shutdown, JoinHandle<()>) {
    let (store, shutdown) = (store.clone(), Shutdown::new());
    let until = shutdown.clone();
    (shutdown, task::spawn(async move { store.maintain(until).await }))
}

fn all_disks_work(store: &Store) -> bool {
    let usage = store.usage();
    usage.len() == 2 && usage.iter().all(|disk| disk.refuses_because.is_none())
}

#[tokio::test(start_paused = true)]
async fn disk_hung_at_startup_joins_when_it_responds() {
    let clock = Clock::real();
    let before = two_disks(80).await;
    for from in 1.. {
        let lab = before.fork(from);
        hang(lab.disk(), from);
        let begun = clock.now();
        let (store, _) = lab.open_as(IDENTITY).await;
        assert!(clock.now().since(begun) < Duration::from_secs(90), "call {from}");
        let is_reached = lab.disk().calls() >= from;
        let (shutdown, maintaining) = maintain(&store);
        // The disk may look healthy until the hang is detected.
        clock.sleep(Duration::from_secs(30)).await;
        assert!(!all_disks_work(&store), "call {from}");
        write(&store, 20, 100_000).await.unwrap();
        assert_stored(&store, 20, 100_000).await;
        for sequence in 0..RECORDS {
            // If the disk began to hang after its recovery, its records are known but reading them times out.
            match clock.timeout(Duration::from_secs(1), read(&store, sequence)).await {
                Some(Err(error)) => assert_eq!(error.kind(), Kind::Retry, "call {from}: {error}"),
                Some(Ok(content)) => assert_eq!(content.len(), 100_000),
                None => {}
            }
        }
        lab.disk().set_faults(Faults::default());
        eventually_within(PATIENCE, "the disk joins", async || all_disks_work(&store)).await;
        assert_each_stored(&store, (0..RECORDS).chain([20]), 100_000).await;
        shutdown.trigger();
        maintaining.await.unwrap();
        store.close().await.unwrap();
        if !is_reached {
            assert!(from > 20, "startup made only {from} disk calls");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_stops_neither_probes_nor_checkpoints_of_another() {
    let lab = two_disks(81).await;
    let (store, _) = lab.open().await;
    let [hanging, other] = lab.disks() else { panic!("two disks") };
    let refuses = |disk: usize| store.usage()[disk].refuses_because.is_some();
    let failing = Faults { calls_failing: vec![(0..u64::MAX, libc::EIO)], ..Faults::default() };
    other.set_faults(failing);
    let mut next = 100;
    while !refuses(1) {
        // The record may go to either disk, so the write may fail.
        let _ = write(&store, next, 100_000).await;
        next += 1;
    }
    hang(hanging, 0);
    other.set_faults(Faults::default());
    let (shutdown, maintaining) = maintain(&store);
    eventually_within(PATIENCE, "the hung disk is detected", async || refuses(0)).await;
    eventually_within(PATIENCE, "the other disk is probed", async || !refuses(1)).await;
    let checkpoints = || {
        let names = other.names().into_iter();
        names.filter(|name| name.starts_with("checkpoint-")).collect::<Vec<_>>()
    };
    let before = checkpoints();
    for sequence in 0..10 {
        write(&store, 1_000 + sequence, 100_000).await.unwrap();
    }
    eventually_within(PATIENCE, "the other disk is checkpointed", async || checkpoints() != before).await;
    shutdown.trigger();
    maintaining.await.unwrap();
    // Closing may return an error for the hanging disk, but it must return.
    let _ = store.close().await;
}

/// A record goes to a responsive disk without waiting for the hanging one.
#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_delays_no_record_on_another() {
    let lab = two_disks(83).await;
    let (store, _) = lab.open().await;
    let clock = Clock::real();
    let (shutdown, maintaining) = maintain(&store);
    hang(lab.disk(), 0);
    clock.sleep(Duration::from_secs(4)).await;
    for sequence in 100..110 {
        let begun = clock.now();
        write(&store, sequence, 100_000).await.unwrap();
        write(&store, sequence + 100, 1_000).await.unwrap();
        assert!(clock.now().since(begun) < Duration::from_secs(1), "record {sequence}");
    }
    lab.disk().set_faults(Faults::default());
    shutdown.trigger();
    maintaining.await.unwrap();
}

/// A disk accepts no writes while one operation hangs, even if all its other operations succeed.
#[tokio::test(start_paused = true)]
async fn one_hung_operation_marks_its_disk_as_failing() {
    let mut lab = two_disks(84).await;
    lab.config_mut().disk_hang_after = Span::seconds(3);
    let (store, _) = lab.open().await;
    let clock = Clock::real();
    let (shutdown, maintaining) = maintain(&store);
    let on_first = store.inventory(Some(store.usage()[0].disk), None, 1).remove(0).replica;
    let next = lab.disk().calls() + 1;
    lab.disk().set_faults(Faults { calls_hanging: next..next + 1, ..Faults::default() });
    let begun = clock.now();
    let error = store.verify(on_first).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Retry, "{error}");
    assert_eq!(clock.now().since(begun), Duration::from_secs(3), "a read times out in time to try another replica");
    let is_failing = || store.usage().iter().map(|disk| disk.is_failing).collect::<Vec<_>>();
    assert_eq!(is_failing(), [true, false]);
    store.verify(on_first).await.unwrap();
    assert_eq!(is_failing(), [true, false], "the operation has still not returned");
    lab.disk().set_faults(Faults::default());
    eventually_within(PATIENCE, "the disk works again", async || all_disks_work(&store)).await;
    shutdown.trigger();
    maintaining.await.unwrap();
}

/// One disk fails and the other hangs. Raising the epoch fails within a bounded time, and succeeds once the first disk
/// works again.
#[tokio::test(start_paused = true)]
async fn raising_the_epoch_does_not_block_on_a_hung_disk() {
    let lab = two_disks(82).await;
    let (store, _) = lab.open().await;
    let [hanging, other] = lab.disks() else { panic!("two disks") };
    hang(hanging, 0);
    other.set_faults(Faults { calls_failing: vec![(0..u64::MAX, libc::EIO)], ..Faults::default() });
    let clock = Clock::real();
    let begun = clock.now();
    store.raise_epoch(Epoch::new(8)).await.unwrap_err();
    assert!(clock.now().since(begun) < Duration::from_secs(30));
    other.set_faults(Faults::default());
    let (shutdown, maintaining) = maintain(&store);
    eventually_within(PATIENCE, "the disk is probed", async || store.usage()[1].refuses_because.is_none()).await;
    store.raise_epoch(Epoch::new(8)).await.unwrap();
    assert_eq!(store.epoch(), Epoch::new(8));
    shutdown.trigger();
    maintaining.await.unwrap();
}
