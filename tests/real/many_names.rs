//! Concurrent namespace operations are batched, and each has its own outcome. Searches find newly stored files.

use client::Client;
use client::download::{DownloadOptions, Sink};
use client::names::{DeleteOptions, SearchQuery};
use client::upload::{Condition, Source, UploadOptions};
use common::error::Kind;
use common::path::RemotePath;
use dbfs_tests::{Installation, Shape, until};
use futures::StreamExt;

use crate::clients::connect;

/// More entries than a search scans before it uses the index.
const FILES: usize = 1500;

fn path(number: usize) -> RemotePath {
    format!("/admin/{:02}/file-{number:04}", number / 100).parse().unwrap()
}

/// Runs `operation` for each number, many at once.
pub(crate) async fn for_each(numbers: impl Iterator<Item = usize>, operation: impl AsyncFn(usize)) {
    futures::stream::iter(numbers).for_each_concurrent(128, |number| operation(number)).await;
}

pub(crate) async fn store(client: &Client, path: &RemotePath, bytes: usize) {
    client.upload(Source::bytes(vec![7; bytes]), path, UploadOptions::default()).await.unwrap();
}

async fn search(client: &Client, pattern: &str) -> Vec<RemotePath> {
    let query = SearchQuery { pattern: pattern.to_owned(), ..SearchQuery::default() };
    client.search(&RemotePath::root(), query).all().await.unwrap().into_iter().map(|entry| entry.path).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_many_operations_has_its_own_outcome() {
    let installation = Installation::start(Shape::ONE_CLUSTER);
    let supernodes = || installation.processes[..3].iter().map(|process| process.name.as_str());
    let has_index = |name| installation.metric(name, "dbfs_search_index_ready") > 0.0;
    until("the search indexes", || supernodes().all(has_index));
    let client = &connect(&installation).await;
    for_each(0..FILES, async |number| store(client, &path(number), number).await).await;
    assert_eq!(search(client, "499").await, [path(499), path(1499)]);

    // Every second path does not exist.
    let some = || (1400..FILES).flat_map(|number| [number, number + FILES]);
    let check = |number: usize, size: Result<u64, client::Error>| {
        let expected = if number < FILES { Ok(number as u64) } else { Err(Kind::NotFound) };
        assert_eq!(size.map_err(|error| error.kind()), expected, "{number}");
    };
    for_each(some(), async |number| {
        let path = &path(number);
        check(number, client.stat(path).await.map(|entry| entry.size().get()));
        let read = client.download(path, Sink::discard(), DownloadOptions::default()).await;
        check(number, read.map(|report| report.delivered.get()));
        // A deletion that had to be repeated reports no size.
        check(number, client.delete(path, DeleteOptions::default()).await.map(|_| number as u64));
    })
    .await;
    assert_eq!(search(client, "499").await, [path(499)]);
    let metrics: String = supernodes().map(|name| installation.metrics(name)).collect();
    assert!(["BatchStat", "BatchResolve", "BatchDelete"].iter().all(|call| metrics.contains(call)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_many_small_transfers_has_its_own_outcome() {
    let installation = Installation::start(Shape { supernodes: 1, clusters: 2, nodes: 1 });
    let (client, size) = (&connect(&installation).await, |number| 20_000 + 2_000 * number);
    for_each((0..150).step_by(2), async |number| store(client, &path(number), size(number)).await).await;
    for_each(0..150, async |number| {
        let options = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
        let stored = client.upload(Source::bytes(vec![8; size(number)]), &path(number), options).await;
        let expected = if number % 2 == 0 { Err(Kind::Conflict) } else { Ok(path(number)) };
        assert_eq!(stored.map(|receipt| receipt.path).map_err(|error| error.kind()), expected);
        let read = client.download(&path(number), Sink::discard(), DownloadOptions::default()).await.unwrap();
        let digest = blake3::hash(&vec![7 + number as u8 % 2; size(number)]);
        assert!(read.digest_verified && read.entry.digest().unwrap().bytes() == digest.as_bytes(), "{number}");
    })
    .await;
    let metrics = ["supernode-1", "alpha-1", "beta-1"].map(|name| installation.metrics(name)).concat();
    for call in ["BatchOpenUpload", "BatchPlanChunks", "BatchSeal", "BatchGetManifest"] {
        assert!(metrics.contains(call), "{call}");
    }
}
