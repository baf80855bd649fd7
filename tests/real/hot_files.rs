//! A frequently read file gets extra copies, and loses them when the reads stop.

use client::download::{DownloadOptions, Sink};
use common::time::Clock;
use dbfs_tests::{Installation, Shape, until};

use crate::clients::connect;
use crate::repair::holders;

const SOON: [(&str, &str); 4] = [
    ("DBFS__CHUNKSERVER__DATA_PLANE__HOT_BYTES_PER_SECOND_MIN", "1MiB"),
    ("DBFS__CHUNKSERVER__TIMINGS__COLD_AFTER", "5s"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "3s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "3s"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn a_hot_file_has_further_copies_until_it_is_cold() {
    let installation = Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 4 }, &SOON);
    installation.generate((1 << 20) + 50_000, 1);
    for path in ["/admin/hot", "/admin/cold"] {
        installation.run(["upload", &installation.source(), path]).ok();
    }
    let (client, clock) = (connect(&installation).await, Clock::real());
    let begun = clock.now();
    let reading = tokio::spawn(async move {
        loop {
            let path = "/admin/hot".parse().unwrap();
            client.download(&path, Sink::discard(), DownloadOptions::default()).await.unwrap();
        }
    });
    // Each file has two chunks.
    let copies = |path| Some(holders(&installation, path)?.concat().len());
    until("two extra copies of each chunk", || copies("/admin/hot") == Some(8));
    eprintln!("four copies after {:.1?}", clock.now().since(begun));
    let serves = |node: u32| installation.metric(&format!("alpha-{node}"), "dbfs_data_gets_total") > 9.0;
    until("every node to serve the hot file", || (1..=4).all(serves));
    let of_cache = |metric: &str| -> f64 {
        (1..=4).map(|node| installation.metric_with(&format!("alpha-{node}"), metric, "hot_chunks")).sum()
    };
    until("reads from memory", || of_cache("dbfs_cache_hits_total") > 0.0);
    assert_eq!(copies("/admin/cold"), Some(4));
    assert!(!reading.is_finished(), "no read fails");
    reading.abort();
    until("the extra copies to be dropped", || copies("/admin/hot") == Some(4));
    until("the chunks to leave the memory cache", || of_cache("dbfs_cache_bytes") == 0.0);
    installation.run(["download", "/admin/hot", "-"]).ok();
}
