//! Snapshots are atomic, and their creation, restore and deletion survive the loss of the supernodes' leader.

use std::cell::Cell;

use client::download::{DownloadOptions, Sink};
use client::names::DeleteOptions;
use client::upload::{Source, UploadOptions};
use client::{Client, Settings};
use common::path::RemotePath;
use dbfs_tests::{Installation, Shape, eventually, signal, transient, until};

use crate::fail_points::RECLAIM_SOON;
use crate::many_names::{for_each, store};

/// A restore of this many files takes five steps, and the removal of their snapshot three.
const SMALL_FILES: usize = 1200;
const CHUNKED_BYTES: usize = 100_000;
const DATA_BYTES: u64 = (SMALL_FILES + CHUNKED_BYTES) as u64;
const SNAPSHOTS: usize = 20;

fn path(text: &str) -> RemotePath {
    text.parse().unwrap()
}

/// Deletes `file` permanently, and waits until the snapshots hold at least `bytes`.
pub(crate) fn leave_to_snapshots(installation: &Installation, file: &str, bytes: u64) {
    installation.run(["delete", "-r", "--permanent", "--yes", file]).ok();
    installation.wait_for_status("only snapshots to hold the data", |status| {
        status["snapshots"]["held_bytes"].as_u64() >= Some(bytes)
    });
}

/// Passes `work` a function that kills the supernodes' leader, and restarts that supernode afterwards.
async fn with_leader_killed(installation: &mut Installation, work: impl AsyncFnOnce(&dyn Fn())) {
    let leader = installation.leader_of("names");
    let pid = installation.process(&leader).pid.unwrap();
    work(&|| signal(pid, "KILL")).await;
    until("the leader to exit", || !installation.process(&leader).is_running());
    installation.restart(&leader, &[]);
    installation.wait_until_healthy();
}

/// Takes snapshots while a writer updates two files in order. The size of a file is the number of its update.
async fn take_snapshots_during_writes(client: &Client, kill: &dyn Fn()) {
    let (updates, is_over) = (Cell::new(0), Cell::new(false));
    let write = async {
        while !is_over.get() {
            for file in ["/admin/pair/first", "/admin/pair/other/second"].map(path) {
                eventually("an upload", async || {
                    let content = Source::bytes(vec![7; updates.get() + 1]);
                    transient(client.upload(content, &file, UploadOptions::default()).await)
                })
                .await;
            }
            updates.set(updates.get() + 1);
        }
    };
    let take = async {
        for number in 0..SNAPSHOTS {
            eventually("an update", async || updates.get() > number).await;
            let name = format!("s{number}");
            let (created, ()) = tokio::join!(biased; client.snapshots().create("admin", Some(&name), None), async {
                if number == SNAPSHOTS / 2 {
                    tokio::task::yield_now().await;
                    kill();
                }
            });
            created.unwrap();
        }
        is_over.set(true);
    };
    tokio::join!(write, take);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_are_atomic_and_free_all_space_although_leaders_die() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, RECLAIM_SOON);
    let read = |name: &str| std::fs::read_to_string(installation.data().join(name)).unwrap();
    let supernodes = installation.processes[..3].iter().map(|process| process.control.clone()).collect();
    let client = &Client::connect(Settings::new(supernodes, read("ca/ca.pem"))).await.unwrap();
    client.login("admin", read("admin.password").trim()).await.unwrap();
    store(client, &path("/admin/data/chunked"), CHUNKED_BYTES).await;
    for_each(0..SMALL_FILES, async |number| store(client, &path(&format!("/admin/data/{number}")), 1).await).await;

    with_leader_killed(&mut installation, async |kill| take_snapshots_during_writes(client, kill).await).await;
    assert_eq!(client.snapshots().list("admin").await.unwrap().snapshots.len(), SNAPSHOTS);
    for number in 0..SNAPSHOTS {
        let size =
            async |name| client.stat(&path(&format!("/admin@s{number}/pair/{name}"))).await.unwrap().size().get();
        let (first, second) = (size("first").await, size("other/second").await);
        assert!(second > number as u64 && (first == second || first == second + 1), "s{number}: {first}, {second}");
    }

    leave_to_snapshots(&installation, "/admin/data", DATA_BYTES);
    with_leader_killed(&mut installation, async |kill| {
        let begun = client.snapshots().begin_restore(&path("/admin@s0/data"), None).await.unwrap();
        kill();
        assert!(!begun.finished);
        let restore = client.snapshots().wait_for_restore(begun, |_| {}).await.unwrap();
        assert_eq!((restore.restored_files, restore.restored.get()), (SMALL_FILES as u64 + 1, DATA_BYTES));
    })
    .await;
    assert_eq!(installation.run(["du", "-s", "--json", "/admin/data"]).ok().json()["bytes"], DATA_BYTES);
    let read = client.download(&path("/admin/data/chunked"), Sink::discard(), DownloadOptions::default()).await;
    assert!(read.unwrap().digest_verified);

    client.delete(&path("/admin/pair"), DeleteOptions { recursive: true, ..DeleteOptions::default() }).await.unwrap();
    leave_to_snapshots(&installation, "/admin/data", DATA_BYTES);
    assert!(installation.run(["status"]).ok().out.contains(&format!("{} snapshots; ", SNAPSHOTS + 1)));
    with_leader_killed(&mut installation, async |kill| {
        for snapshot in client.snapshots().list("admin").await.unwrap().snapshots {
            client.snapshots().delete("admin", &snapshot.name).await.unwrap();
        }
        kill();
    })
    .await;
    eventually("all space to return", async || {
        let report = transient(client.monitoring().report().await)?;
        let (held, chunks) = (report.snapshots?.held_bytes, installation.status()?["clusters"][0]["chunks"].as_u64()?);
        ((report.size.get(), held, chunks) == (0, 0, 0)).then_some(())
    })
    .await;
}
