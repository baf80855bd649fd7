//! An update sends only the chunks that differ. The chunks that it keeps outlive the version they were written for.

use std::pin::pin;

use client::download::{DownloadOptions, Sink};
use client::upload::{Checkpoint, Condition, Source, UploadOptions};
use common::path::RemotePath;
use dbfs_tests::{Installation, Shape, until};

use crate::clients::connect;
use crate::repair::holders;
use crate::settings::{DEAD_SOON, DROP_SOON, Overrides};
use crate::sharing::actor::Actor;
use crate::tenant::Tenant;

const MIB: usize = 1 << 20;
const THREE_NODES: Shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
const DOOM_SOON: Overrides = &[
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "100ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "100ms"),
];

/// Uploads four chunks to `path`, and returns the content. The last chunk has 100 bytes.
fn upload(installation: &Installation, path: &str) -> Vec<u8> {
    installation.upload(path, 3 * MIB as u64 + 100, 1);
    std::fs::read(installation.source()).unwrap()
}

/// Returns the number of chunks and bytes that the update sent.
fn update(installation: &Installation, path: &str, content: &[u8]) -> (usize, usize) {
    let source = installation.scratch().join("source");
    std::fs::write(&source, content).unwrap();
    let receipt = installation.run(["update", "--json", source.to_str().unwrap(), path]).ok().json();
    assert_content(installation, path, content);
    ["chunks_sent", "sent_bytes"].map(|field| receipt[field].as_u64().unwrap() as usize).into()
}

fn assert_content(installation: &Installation, path: &str, content: &[u8]) {
    assert!(installation.download([path]).unwrap() == content, "{path} has unexpected content");
}

/// Empties the trash, and waits until the number of chunks has dropped from `before` to `after`.
fn reclaim(installation: &Installation, before: u64, after: u64) {
    wait_for_chunks(installation, before);
    installation.run(["trash", "empty", "--yes"]).ok();
    wait_for_chunks(installation, after);
}

fn wait_for_chunks(installation: &Installation, count: u64) {
    let leader = installation.leader_of("alpha");
    until(&format!("{count} chunks"), || installation.metric(&leader, "dbfs_chunks") == count as f64);
}

#[test]
fn only_changed_chunks_are_sent_and_the_file_is_salvaged() {
    let mut installation = Installation::start(Shape { supernodes: 1, clusters: 2, nodes: 1 });
    let (path, mut content) = ("/admin/file", upload(&installation, "/admin/file"));
    content[MIB + 7] ^= 1;
    assert_eq!(update(&installation, path, &content), (1, MIB));
    content.extend(vec![1; MIB]);
    assert_eq!(update(&installation, path, &content), (2, MIB + 100), "an append sends the tail");
    content.truncate(4 * MIB);
    assert_eq!(update(&installation, path, &content), (0, 0), "a truncation at a chunk boundary");
    assert_eq!(update(&installation, path, &content), (0, 0), "no change");
    content[2 * MIB] ^= 1;
    let source = installation.scratch().join("source");
    std::fs::write(&source, &content).unwrap();
    let synced = installation.run(["sync", source.to_str().unwrap(), path, "--up"]).ok().out;
    assert!(synced.contains("1 MiB sent"), "{synced}");

    let mut copy = content.clone();
    copy[0] ^= 1;
    installation.run(["cp", path, "/admin/copy"]).ok();
    assert_eq!(update(&installation, "/admin/copy", &copy), (1, MIB));
    assert_content(&installation, path, &content);
    upload(&installation, "/admin/short");
    assert_eq!(update(&installation, "/admin/short", &content[..MIB]), (0, 0), "one chunk is left");
    assert_eq!(update(&installation, "/admin/short", &[]), (0, 0));

    let admin = Actor::admin(&installation);
    let writer = admin.add_user(&installation, "writer");
    admin.ok("grant add /admin --user writer --rights list,write,delete");
    upload(&installation, "/admin/secret");
    let line = format!("update {} /admin/secret", installation.scratch().join("source").display());
    assert!(writer.ok(&line).contains("4 of 4 chunks"), "a user who may not read learns nothing about the content");

    installation.kill_all();
    let (data, out) = (installation.data(), installation.scratch().join("out"));
    installation.caller().run(["salvage".into(), data.clone(), "--to".into(), out.join("all")]).ok();
    assert!(std::fs::read(out.join("all/admin/file")).unwrap() == content);
    assert!(std::fs::read(out.join("all/admin/copy")).unwrap() == copy);
    // Without the manifests, salvage finds a file's chunks only if they were uploaded to that file's path.
    let [names, alpha, beta] = ["supernode-1", "alpha-1/data/chunks", "beta-1/data/chunks"].map(|it| data.join(it));
    let ran = installation.caller().run(["salvage".into(), names, alpha, beta, "--to".into(), out.join("disks")]);
    assert!(ran.code == 9 && ran.out.contains("not salvaged: /admin/copy"), "{ran:?}");
    assert!(std::fs::read(out.join("disks/admin/file")).unwrap() == content);
}

/// At their full size, the updates would exceed the write allowance, and their replaced versions the quota.
#[test]
fn repeated_updates_under_a_quota_neither_wait_nor_fail() {
    let tenant = Tenant::new("appender");
    tenant.installation().run(["user", "set", "appender", "--quota", "26MiB"]).ok();
    let file = tenant.scratch().join("log");
    let (source, mut content) = (file.to_str().unwrap(), vec![7; 8 * MIB]);
    for verb in ["upload"].into_iter().chain(["update"; 9]) {
        content.extend([1, 2]);
        std::fs::write(source, &content).unwrap();
        let ran = tenant.run([verb, source, "/appender/log"]).ok();
        assert!(!ran.err.contains("allowance"), "{ran:?}");
    }
    let trash = || -> Vec<u64> {
        let listed = tenant.run(["trash", "list"]).ok().out;
        listed.lines().map(|line| line.split_whitespace().next().unwrap().parse().unwrap()).collect()
    };
    let replaced = trash();
    assert_eq!(replaced.len(), 9, "versions that share their bytes all fit");
    assert!(tenant.run(["whoami"]).ok().out.contains("of trash"));
    tenant.run(["trash", "empty", "--yes", &replaced[0].to_string()]).ok();
    assert_eq!(trash(), replaced[1..], "an id selects one item of its path");
}

#[test]
fn kept_chunks_outlive_their_first_version_and_are_repaired() {
    let mut installation = Installation::with_one_supernode(THREE_NODES, &[DOOM_SOON, DROP_SOON, DEAD_SOON].concat());
    let (path, mut content) = ("/admin/file", upload(&installation, "/admin/file"));
    content[MIB] ^= 1;
    assert_eq!(update(&installation, path, &content), (1, MIB));
    reclaim(&installation, 5, 4);
    let victim = holders(&installation, path).unwrap()[0][0].clone();
    installation.process(&victim).kill();
    let is_repaired = |nodes: &Vec<String>| nodes.len() == 2 && !nodes.contains(&victim);
    until("the repair", || holders(&installation, path).is_some_and(|chunks| chunks.iter().all(is_repaired)));
    assert_content(&installation, path, &content);
    installation.run(["delete", path]).ok();
    reclaim(&installation, 4, 0);
}

#[test]
#[ignore = "soak"]
fn unchanged_chunks_with_one_live_replica_are_sent_again() {
    let mut installation =
        Installation::with_one_supernode(THREE_NODES, &[("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "1h")]);
    let (path, content) = ("/admin/file", upload(&installation, "/admin/file"));
    let before = holders(&installation, path).unwrap();
    let victim = &before[0][0];
    installation.process(victim).kill();
    until("the node to be suspect", || holders(&installation, path).is_some_and(|now| !now[0].contains(victim)));
    assert_eq!(update(&installation, path, &content).0, before.iter().filter(|nodes| nodes.contains(victim)).count());
    assert!(holders(&installation, path).unwrap().iter().all(|nodes| nodes.len() == 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn update_that_races_with_a_delete_is_complete_or_refused() {
    for (condition, is_reclaimed, chunks_sent, chunks_with_trash) in [
        (Condition::Present, false, None, 4),
        (Condition::Present, true, None, 0),
        (Condition::Any, true, Some(4), 4),
        (Condition::Any, false, Some(1), 5),
    ] {
        let installation = Installation::start_with(Shape { nodes: 1, ..THREE_NODES }, DOOM_SOON);
        let (client, path) = (connect(&installation).await, "/admin/file".parse::<RemotePath>().unwrap());
        let mut content = upload(&installation, path.as_str());
        content[0] ^= 1;
        let (checkpoint, digest) = (Checkpoint::new(), blake3::hash(&content));
        let options = UploadOptions { condition, checkpoint: checkpoint.clone(), ..UploadOptions::default() };
        let mut updating = pin!(client.upload_changes(Source::bytes(content), &path, options));
        // The update has read the manifest of the version that it replaces, and cannot seal until its future is polled
        // again.
        tokio::select! {
            biased;
            () = checkpoint.started() => {}
            ended = &mut updating => panic!("{ended:?}"),
        }
        installation.run(["delete", path.as_str()]).ok();
        if is_reclaimed {
            reclaim(&installation, 4, 0);
        }
        let sent = updating.await.map(|details| details.receipt.chunks_sent);
        assert_eq!(sent.as_ref().ok(), chunks_sent.as_ref(), "{condition:?}, {is_reclaimed}: {sent:?}");
        reclaim(&installation, chunks_with_trash, if sent.is_ok() { 4 } else { 0 });
        let read = client.download(&path, Sink::discard(), DownloadOptions::default()).await;
        assert_eq!(read.ok().map(|read| *read.entry.digest().unwrap().bytes()), sent.ok().map(|_| *digest.as_bytes()));
    }
}
