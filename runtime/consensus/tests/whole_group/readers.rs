//! Tests concurrent queries: scans do not delay look-ups of one row, and readers do not make the write-ahead log grow
//! without limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::task;
use dbfs_tests::eventually;

use crate::support::{Set, cluster, count, leader};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_do_not_block_short_queries() {
    let (_installation, nodes) = cluster(1, |settings| settings.limits.scanners = 2).await;
    leader(&nodes).await;
    let group = nodes[0].group().clone();
    let (release, waiting) = std::sync::mpsc::channel::<()>();
    let waiting = Arc::new(parking_lot::Mutex::new(waiting));
    let running = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let mut scans = Vec::new();
    // Enough scans to fill the slots for short queries, if scans could use them.
    for _ in 0..6 {
        let (group, waiting, running) = (group.clone(), Arc::clone(&waiting), Arc::clone(&running));
        scans.push(task::spawn(async move {
            let scan = group.scan_local(move |_| {
                running.fetch_add(1, Ordering::SeqCst);
                // Blocks until `release` is dropped.
                let _ = waiting.lock().recv();
                Ok(())
            });
            // Scans that find no free slot fail with `Busy`.
            let _ = scan.await;
        }));
    }
    eventually("scans have filled their slots", async || running.load(Ordering::SeqCst) >= 2).await;
    for _ in 0..20 {
        let looked = group.read_local(|tables| count(tables, "x")).await;
        assert_eq!(looked.unwrap(), 0);
    }
    assert_eq!(running.load(Ordering::SeqCst), 2, "scans have their own slots");
    drop(release);
    for scan in scans {
        scan.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_overlap_do_not_let_the_write_ahead_log_grow() {
    const WAL_BYTES_MAX: u64 = 512 << 10;
    let (_installation, nodes) = cluster(1, |settings| {
        settings.limits.wal_bytes_max = WAL_BYTES_MAX;
        settings.limits.scanners = 4;
    })
    .await;
    leader(&nodes).await;
    let group = nodes[0].group().clone();
    let over = Arc::new(AtomicBool::new(false));
    let mut readers = Vec::new();
    // At any time, one of these readers has a snapshot open. One slot stays free for the scan of this test.
    for _ in 0..3 {
        let (group, over) = (group.clone(), Arc::clone(&over));
        readers.push(task::spawn(async move {
            while !over.load(Ordering::SeqCst) {
                let looked = group.scan_local(|tables| {
                    let found = count(tables, "x");
                    std::thread::sleep(Duration::from_millis(20));
                    found
                });
                looked.await.unwrap();
            }
        }));
    }
    let mut longest = 0;
    for _ in 0..200 {
        let command = Set { key: "x".to_owned(), value: vec![7; 32 << 10] };
        group.propose(command).await.unwrap();
        group.scan_local(|_| Ok(())).await.unwrap();
        longest = longest.max(group.status().wal_bytes);
    }
    over.store(true, Ordering::SeqCst);
    for reader in readers {
        reader.await.unwrap();
    }
    assert!(group.status().reads_held > 0, "no query was delayed for a WAL reset");
    assert!(longest < 4 * WAL_BYTES_MAX, "the write-ahead log grew to {longest} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wal_is_reset_when_the_last_query_finishes() {
    let (_installation, nodes) = cluster(1, |settings| {
        settings.limits.wal_bytes_max = 64 << 10;
        // No tick is committed during this test.
        settings.timings.tick = Duration::from_secs(3600);
    })
    .await;
    leader(&nodes).await;
    let group = nodes[0].group().clone();
    let (release, waiting) = std::sync::mpsc::channel::<()>();
    let begun = Arc::new(AtomicBool::new(false));
    let reader = task::spawn({
        let (group, begun) = (group.clone(), Arc::clone(&begun));
        async move {
            let query = group.scan_local(move |tables| {
                let found = count(tables, "x");
                begun.store(true, Ordering::SeqCst);
                let _ = waiting.recv();
                found
            });
            query.await
        }
    });
    eventually("a query is running", async || begun.load(Ordering::SeqCst)).await;
    let command = Set { key: "x".to_owned(), value: vec![7; 128 << 10] };
    group.propose(command).await.unwrap();
    eventually("new queries wait", async || group.status().reads_held > 0).await;
    assert!(group.status().wal_bytes > 64 << 10, "the query blocks the checkpoint");
    drop(release);
    assert_eq!(reader.await.unwrap().unwrap(), 0);
    // The write-ahead log must be reset long before the next idle checkpoint.
    let anew = eventually("the WAL is reset", async || group.status().wal_bytes == 0);
    tokio::time::timeout(Duration::from_secs(10), anew).await.unwrap();
}
