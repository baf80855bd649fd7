//! Measures the read rate of small files without and with the shared cache. Needs Redis.

use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use client::{CacheSettings, Client};
use dbfs_tests::{Installation, Shape};

use crate::clients::{connect, connect_with};
use crate::report::median;
use crate::run::Run;
use crate::systems::{Server, print_version};
use crate::timing::{rate, store};

const ROUNDS: usize = 3;
const LASTING: Duration = Duration::from_secs(2);

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(crate) async fn shared_cache_speedup(run: &Run) {
    assert!(print_version("redis-server", "--version"), "install Redis");
    let redis = Server::start_peer("redis");
    let path = "/admin/file".parse().unwrap();
    let no_hot_copies = [("DBFS__CHUNKSERVER__DATA_PLANE__HOT_BYTES_PER_SECOND_MIN", "0")];
    let installation = Installation::start_with(Shape::ONE_CLUSTER, &no_hot_copies);
    let cache =
        CacheSettings { redis_url: Some(format!("redis://{}", redis.addresses[0])), ..CacheSettings::default() };
    let (plain, cached) = (connect(&installation).await, connect_with(&installation, cache).await);
    for bytes in [20 << 10, 100 << 10, 1 << 20] {
        store(&plain, &path, bytes).await;
        let reads = async |client: &Client| {
            let read =
                async |_| drop(client.download(&path, Sink::discard(), DownloadOptions::default()).await.unwrap());
            rate(1, LASTING, read).await
        };
        let mut rounds = Vec::new();
        for _ in 0..run.rounds_or(ROUNDS) {
            rounds.push([reads(&plain).await, reads(&cached).await]);
        }
        let [without, with] = [0, 1].map(|at| median(rounds.iter().map(|round| round[at])));
        println!("{:4} KiB: {without:.0} reads per second from the nodes, {with:.0} with the cache", bytes >> 10);
    }
    println!("{:?}", cached.connection().cache_counts());
}
