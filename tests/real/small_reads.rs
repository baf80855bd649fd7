//! A small file is read without its manifest, and with it if the replica that the ticket names fails.

use client::Client;
use client::download::{DownloadOptions, Sink};
use dbfs_tests::{Installation, Shape, digest_of, eventually, signal};

use crate::clients::connect;
use crate::repair::damage;
use crate::settings::SMALL_SEGMENTS;

const NODES: [&str; 3] = ["alpha-1", "alpha-2", "alpha-3"];
const PATH: &str = "/admin/small";

/// Downloads the file, and compares it with its source.
async fn read(installation: &Installation, client: &Client) {
    let back = installation.scratch().join("back");
    client.download(&PATH.parse().unwrap(), Sink::file(&back), DownloadOptions::default()).await.unwrap();
    assert_eq!(digest_of(&back), digest_of(&installation.scratch().join("source")));
}

/// Replaces the file until `node` serves it without a manifest. Returns its content.
async fn store_at(installation: &Installation, client: &Client, node: &str, seed: &mut u64) -> Vec<u8> {
    let manifests = || NODES.map(|node| installation.metric_with(node, "dbfs_requests_total", "GetManifest"));
    let gets = || installation.metric(node, "dbfs_data_gets_total");
    eventually("a read without a manifest", async || {
        *seed += 1;
        installation.upload(PATH, 200_000, *seed);
        let manifests_before = manifests();
        let gets_before = gets();
        read(installation, client).await;
        manifests() == manifests_before && gets() > gets_before
    })
    .await;
    std::fs::read(installation.source()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_read_needs_a_manifest_only_if_the_hinted_replica_fails() {
    let mut installation = Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 3 }, SMALL_SEGMENTS);
    installation.run(["heal", "pause"]).ok();
    let node = &installation.follower_of("alpha");
    // A client ignores hints after a failure, so each fault gets its own.
    let clients = [connect(&installation).await, connect(&installation).await, connect(&installation).await];
    let mut seed = 0;

    let other = connect(&installation).await;
    store_at(&installation, &other, node, &mut seed).await;
    let (_, mut version) = other.objects().resolve(&PATH.parse().unwrap(), None).await.unwrap();
    version.entry.as_mut().unwrap().digest = vec![1; blake3::OUT_LEN].into();
    let outcome = other.objects().read(version, None, Sink::discard()).await;
    assert!(outcome.is_err(), "an intact replica with other content was accepted");

    let content = store_at(&installation, &clients[0], node, &mut seed).await;
    damage(&installation, node, &content[64 << 10..68 << 10]);
    read(&installation, &clients[0]).await;

    store_at(&installation, &clients[1], node, &mut seed).await;
    read(&installation, &clients[2]).await;
    signal(installation.process(node).pid.unwrap(), "STOP");
    read(&installation, &clients[1]).await;
    installation.process(node).kill();
    read(&installation, &clients[2]).await;
}
