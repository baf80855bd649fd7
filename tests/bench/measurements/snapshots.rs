//! Measures the operations on snapshots, and compares a bucket that has snapshots with one that has none.

use std::cell::Cell;
use std::time::Duration;

use client::Client;
use client::download::{DownloadOptions, Sink};
use client::names::{DeleteOptions, ListOptions};
use client::snapshots::DiffRequest;
use common::path::RemotePath;
use common::time::Clock;
use dbfs_tests::{Installation, Shape};

use crate::clients::connect;
use crate::report::{format_ratios, median};
use crate::run::Run;
use crate::scale::start_with_names;
use crate::timing::{fill, latency, rate, store};

/// Only the second bucket has snapshots.
const BUCKETS: [&str; 2] = ["plain", "snapshots"];
const FILES: usize = 10_000;
const FILE_BYTES: usize = 1024;
const SNAPSHOTS: usize = 100;
const CHANGES_PER_SNAPSHOT: usize = 20;
const AT_ONCE: usize = 16;
const ROUNDS: usize = 21;
const TURN: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug)]
enum Operation {
    Stat,
    List,
    Download,
    Overwrite,
    Create,
}

fn file(bucket: &str, number: usize) -> RemotePath {
    format!("/{bucket}/data/{}/{number}", number / 100).parse().unwrap()
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
pub(crate) async fn measure_snapshots(run: &Run) {
    measure_large_bucket().await;
    let installation = Installation::start(Shape::ONE_CLUSTER);
    let client = &connect(&installation).await;
    for bucket in BUCKETS {
        installation.run(["bucket", "create", bucket]).ok();
        fill(FILES, async |number| store(client, &file(bucket, number), FILE_BYTES).await).await;
    }
    for round in 0..SNAPSHOTS {
        client.snapshots().create(BUCKETS[1], Some(&format!("s{round}")), None).await.unwrap();
        for bucket in BUCKETS {
            let changed = |number| file(bucket, (round * CHANGES_PER_SNAPSHOT + number) * 7919 % FILES);
            fill(CHANGES_PER_SNAPSHOT, async |number| store(client, &changed(number), FILE_BYTES).await).await;
        }
    }
    compare_rates(client, run.rounds_or(ROUNDS)).await;

    let options = DeleteOptions { recursive: true, ..DeleteOptions::default() };
    client.delete(&"/snapshots/data".parse().unwrap(), options).await.unwrap();
    let clock = Clock::real();
    let begun = clock.now();
    let restore = client.snapshots().restore(&"/snapshots@s0".parse().unwrap(), None).await.unwrap();
    let (files, lasted) = (restore.restored_files, clock.now().since(begun));
    println!("restored {files} files in {lasted:.1?}, {:.0}/s", files as f64 / lasted.as_secs_f64());
}

async fn measure_large_bucket() {
    let installation = start_with_names("1000000").await;
    let client = &connect(&installation).await;
    let create = latency(21, async |number| {
        client.snapshots().create("admin", Some(&format!("s{number}")), None).await.unwrap();
    });
    println!("snapshot of 1,000,000 files: {:.1} ms", create.await.p50);
    fill(10, async |number| store(client, &format!("/admin/{:05}/new", number * 97).parse().unwrap(), 1).await).await;
    let diff = latency(21, async |_| {
        let page = client.snapshots().diff(&DiffRequest::new("admin", Some("s20"), None), None).await.unwrap();
        assert_eq!((page.differences.len(), page.next_page_token), (10, None));
    });
    println!("diff of 10 changes among them: {:.1} ms", diff.await.p50);
}

/// Each turn of writes follows a new snapshot, because only the first change of a name saves its entry.
async fn compare_rates(client: &Client, rounds: usize) {
    println!("{SNAPSHOTS} or more snapshots against none; {AT_ONCE} at once; medians of {rounds} rounds");
    let counters = [Cell::new(FILES), Cell::new(FILES)];
    for operation in [Operation::Stat, Operation::List, Operation::Download, Operation::Overwrite, Operation::Create] {
        let mut rates = vec![[0.0; 2]; rounds];
        for (round, pair) in rates.iter_mut().enumerate() {
            if matches!(operation, Operation::Overwrite | Operation::Create) {
                client.snapshots().create(BUCKETS[1], None, None).await.unwrap();
            }
            for side in [round % 2, 1 - round % 2] {
                let next = || counters[side].replace(counters[side].get() + 1);
                pair[side] = rate(AT_ONCE, TURN, async |_| operation.run(client, BUCKETS[side], next()).await).await;
            }
        }
        let [without, with] = [0, 1].map(|side| median(rates.iter().map(|pair| pair[side])));
        let ratios = format_ratios(rates.iter().map(|[without, with]| with / without));
        println!("{operation:?}: {with:.0}/s against {without:.0}/s, {ratios}");
    }
}

impl Operation {
    async fn run(self, client: &Client, bucket: &str, number: usize) {
        let old = &file(bucket, number % FILES);
        match self {
            Self::Stat => drop(client.stat(old).await.unwrap()),
            Self::List => drop(client.list(&old.parent().unwrap(), ListOptions::default()).all().await.unwrap()),
            Self::Download => drop(client.download(old, Sink::discard(), DownloadOptions::default()).await.unwrap()),
            Self::Overwrite => store(client, old, FILE_BYTES).await,
            Self::Create => store(client, &file(bucket, number), FILE_BYTES).await,
        }
    }
}
