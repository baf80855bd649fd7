//! Small files move from the supernodes to a cluster. They stay readable even if a leader dies at any step.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::Client;
use client::names::DeleteOptions;
use client::upload::{Source, UploadOptions};
use common::fail::VARIABLE;
use common::path::RemotePath;
use dbfs_tests::{Installation, Role, Shape, until};

use crate::clients::connect;
use crate::fail_points::{RECLAIM_SOON, restart_all};
use crate::many_names::for_each;
use crate::shared_cache::read_whole;

/// The limit on the total size of inline files. The supernodes keep files inline up to 90 % of the limit, so 90 of this
/// test's files stay inline.
const BUDGET: (&str, &str) = ("DBFS__SUPERNODE__LIMITS__INLINE_TOTAL_BYTES_MAX", "100000");
const FILE_BYTES: usize = 1000;
const KEPT: usize = 90;
/// Files that move in each round.
const MOVED: usize = 5;

fn path(number: usize) -> RemotePath {
    format!("/admin/small/{number}").parse().unwrap()
}

fn content(number: usize) -> Vec<u8> {
    format!("{number:010}").repeat(FILE_BYTES / 10).into_bytes()
}

async fn store(client: &Client, number: usize) {
    client.upload(Source::bytes(content(number)), &path(number), UploadOptions::default()).await.unwrap();
}

/// The number of files that the cluster holds, and its total number of chunks.
fn cluster_totals(installation: &Installation) -> Option<(usize, u64)> {
    let listed = installation.run(["list", "--json", "/admin/small"]);
    let moved = listed.out.matches("\"clusters\":[\"alpha\"]").count();
    Some((moved, installation.status()?["clusters"][0]["chunks"].as_u64()?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn inline_files_move_to_a_cluster_despite_leader_deaths() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &[RECLAIM_SOON, &[BUDGET]].concat());
    let client = connect(&installation).await;
    let points = [
        (Role::Supernode, "move.begun"),
        (Role::Supernode, "session.published:before"),
        (Role::Supernode, "session.published:after"),
        (Role::Chunkserver, "replica.stored:before"),
        (Role::Chunkserver, "move.stored"),
        (Role::Chunkserver, "upload.sealed:after"),
    ];
    let oldest = points.len() * MOVED;
    for_each(0..oldest, async |number| store(&client, number).await).await;
    for_each(oldest..KEPT, async |number| store(&client, number).await).await;
    let before = client.stat(&path(0)).await.unwrap().version();
    let is_over = Arc::new(AtomicBool::new(false));
    let reading = tokio::spawn({
        let (client, is_over) = (client.clone(), is_over.clone());
        async move {
            for number in (0..oldest).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                assert!(read_whole(&client, &path(number)).await == content(number), "{number}");
                common::time::Clock::real().sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    });

    for (round, (role, point)) in points.into_iter().enumerate() {
        restart_all(&mut installation, role, &[(VARIABLE, point)]);
        installation.wait_until_healthy();
        let first = KEPT + round * MOVED;
        for_each(first..first + MOVED, async |number| store(&client, number).await).await;
        until(&format!("a process to reach {point}"), || installation.start_missing() > 0);
        restart_all(&mut installation, role, &[]);
        let moved = (round + 1) * MOVED;
        until(&format!("{moved} files in the cluster, and no other chunk, after {point}"), || {
            (cluster_totals(&installation)? == (moved, moved as u64)).then_some(())
        });
    }
    is_over.store(true, Ordering::Relaxed);
    reading.await.unwrap();
    for_each(0..KEPT + oldest, async |number| assert!(read_whole(&client, &path(number)).await == content(number)))
        .await;
    assert_eq!(client.stat(&path(0)).await.unwrap().version(), before);
    assert_eq!(crate::repair::holders(&installation, "/admin/small/0").unwrap().concat().len(), 2);
    let manifests = || -> f64 {
        (1..=3)
            .map(|node| installation.metric_with(&format!("alpha-{node}"), "dbfs_requests_total", "GetManifest"))
            .sum()
    };
    let asked = manifests();
    read_whole(&client, &path(0)).await;
    assert_eq!(manifests() - asked, 1.0, "a read asks for the manifest once");

    let options = DeleteOptions { recursive: true, ..DeleteOptions::default() };
    client.delete(&"/admin/small".parse().unwrap(), options).await.unwrap();
    until("the cluster to drop all chunks", || (cluster_totals(&installation)? == (0, 0)).then_some(()));
}
