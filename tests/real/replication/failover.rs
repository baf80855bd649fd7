//! A cluster falls silent, and every interface keeps writing.

use client::upload::{ChunkBuffer, ChunkedOptions, Source, UploadOptions};
use client::{Client, Settings};
use common::path::RemotePath;
use common::units::ByteCount;
use dbfs_tests::{Firewall, Installation, Shape, eventually, signal, write_generated};
use futures::FutureExt;
use futures::future::join_all;
use mount::{Errno, NodeId};

use crate::clients::connect;
use crate::interfaces::s3::S3;
use crate::mount::Mode;
use crate::mount::driver::{Driver, OpenFile, REPLACE, block_on};
use crate::settings::{CHUNK, SMALL_CHUNKS, SMALL_SEGMENTS};

/// Each writer begins this many uploads, so that the supernodes give some of them to the silent cluster.
const FILES: u64 = 8;
const LENGTH: usize = 1_200_000;
/// The gateway streams a body of this length, and a stream of this length has more chunks than fit in memory.
const STREAMED_LENGTH: usize = 9 << 20;

fn s3_client(installation: &Installation, bucket: &str) -> S3 {
    let key = installation.run(["--json", "key", "create", "--path", &format!("/{bucket}")]).ok().json();
    S3::new(&installation.s3_url(0), bucket, &key)
}

/// Uploads under a key of the caller, and then repeats the upload with that key (P4).
async fn upload_twice(client: &Client, number: u64) {
    let path: RemotePath = format!("/admin/keyed-{number}").parse().unwrap();
    let key = Some(client.upload_key().await.unwrap());
    let upload = || {
        let source = Source::generated(ByteCount::new(LENGTH as u64), number);
        client.upload(source, &path, UploadOptions { key, ..UploadOptions::default() })
    };
    let first = upload().await.unwrap();
    let second = upload().await.unwrap();
    assert_eq!((second.version, second.already_published), (first.version, true));
}

async fn upload_stream(client: &Client, number: u64) {
    let path: RemotePath = format!("/admin/stream-{number}").parse().unwrap();
    let content = vec![number as u8; STREAMED_LENGTH];
    let digest = blake3::hash(&content);
    let source = Source::stream(std::io::Cursor::new(content));
    let receipt = client.upload(source, &path, UploadOptions::default()).await.unwrap();
    assert_eq!(receipt.digest.bytes(), digest.as_bytes());
}

/// A client that sends the chunks of a file one by one, two per second.
async fn slow_client_behind(installation: &Installation, firewall: &Firewall) -> Client {
    let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
    let mut settings = Settings::new(vec![installation.processes[0].control.clone()], ca);
    settings.seams.network = firewall.network(settings.seams.network);
    settings.limits.bytes_per_second_max = Some(ByteCount::new(2 * CHUNK));
    settings.limits.upload_chunks_in_flight_max = 1;
    let client = Client::connect(settings).await.unwrap();
    client.login("admin", &installation.admin_password()).await.unwrap();
    client
}

fn block_cluster(installation: &Installation, firewall: &Firewall, cluster: &str) {
    let node = installation.find(&format!("{cluster}-1"));
    firewall.block(&node.control);
    firewall.block(&node.data);
}

/// Loses the cluster of a file after its first chunk.
async fn file_starts_again(installation: &Installation) {
    let firewall = Firewall::default();
    let client = slow_client_behind(installation, &firewall).await;
    let path: RemotePath = "/admin/file".parse().unwrap();
    let source = || Source::generated(ByteCount::new(10 * CHUNK), 1);
    let options = UploadOptions::default();
    let checkpoint = options.checkpoint.clone();
    let cut = async {
        let begun = async || checkpoint.current().filter(|state| !state.receipts.is_empty());
        let state = eventually("a stored chunk", begun).await;
        block_cluster(installation, &firewall, &state.cluster);
        state
    };
    let (uploaded, state) = tokio::join!(client.upload(source(), &path, options), cut);
    let receipt = uploaded.unwrap();
    assert_ne!(receipt.cluster.as_ref(), Some(&state.cluster));
    // Later files do not wait for that cluster, which the supernodes still hear.
    for number in 0..FILES {
        let later: RemotePath = format!("/admin/later-{number}").parse().unwrap();
        let source = Source::generated(ByteCount::new(1000), number);
        assert_eq!(client.upload(source, &later, UploadOptions::default()).await.unwrap().cluster, receipt.cluster);
    }
    assert_eq!(client.connection().failovers(), 1);

    // A process that saved its state before the failover finds the published version (P4).
    let resumed = client.uploads().resume(&state, source(), UploadOptions::default()).await.unwrap().receipt;
    assert_eq!((resumed.version, resumed.already_published), (receipt.version, true));
}

/// Loses the cluster of a request body whose first chunk is no longer in memory.
async fn every_chunk_of_a_body_fails_retryably(installation: &Installation) {
    let firewall = Firewall::default();
    let client = slow_client_behind(installation, &firewall).await;
    let path: RemotePath = "/admin/body".parse().unwrap();
    let upload = client.uploads().open_chunked(&path, ChunkedOptions::new(None, CHUNK)).await.unwrap();
    let mut writer = upload.writer(None);
    let mut chunks = Vec::new();
    for _ in 0..5 {
        let mut chunk = writer.next_chunk().await.unwrap();
        chunk.extend(&vec![7; CHUNK as usize]);
        chunks.push(chunk);
    }
    chunks.remove(0).store().await.unwrap();
    block_cluster(installation, &firewall, "alpha");
    block_cluster(installation, &firewall, "beta");
    for outcome in join_all(chunks.into_iter().map(ChunkBuffer::store)).await {
        assert_eq!(outcome.err().unwrap().code(), "E_CLUSTER_UNREACHABLE");
    }
}

#[test]
fn uploads_in_progress_leave_a_cluster_that_only_their_client_cannot_reach() {
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS].concat());
    installation.wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    block_on(futures::future::join(
        Box::pin(file_starts_again(&installation)),
        Box::pin(every_chunk_of_a_body_fails_retryably(&installation)),
    ));
}

/// Returns new files that are open and stored as empty. The `other` mount has used all but the first.
fn create_empty_files(mount: &Driver, other: Driver) -> [OpenFile; 4] {
    mount.write("existing", b"").unwrap();
    let files = ["refused", "linked", "moved", "written"].map(|name| mount.create(name, REPLACE).unwrap());
    files.iter().for_each(|file| file.fsync().unwrap());
    other.link("linked", "link").unwrap();
    other.rename("moved", "renamed").unwrap();
    other.write("written", b"by another mount").unwrap();
    other.unmount();
    files
}

/// Only the name that nobody else has used is removed, also after a retry.
fn check_refused_files(mount: &Driver, new_files: [OpenFile; 4]) {
    let content = vec![7; LENGTH];
    for file in new_files.into_iter().rev() {
        file.write_at(0, &content).unwrap();
        assert_eq!(file.close(), Err(Errno::HOSTDOWN));
    }
    assert_eq!(mount.write("refused", &content), Err(Errno::HOSTDOWN));
    assert_eq!(mount.write("existing", &content), Err(Errno::HOSTDOWN));
    assert_eq!(mount.list("").unwrap(), ["existing", "link", "linked", "renamed", "written"]);
    mount.write("refused", b"").unwrap();
    assert_eq!(mount.stat("refused").unwrap().size, 0);
}

/// A lookup that begins before the release of a refused file does not find that file.
fn check_early_lookup(mut mount: Driver) {
    let file = mount.create("overtaken", REPLACE).unwrap();
    file.write_at(0, &vec![7; LENGTH]).unwrap();
    assert_eq!(file.fsync(), Err(Errno::HOSTDOWN));
    let found = block_on(async {
        let lookup = loop {
            let mut lookup = Box::pin(mount.filesystem.lookup(NodeId::ROOT, "overtaken"));
            if lookup.as_mut().now_or_never().is_none() {
                break lookup;
            }
        };
        drop(file);
        lookup.await
    });
    assert!(found.unwrap().is_none());
    assert_eq!(mount.close().unsaved_files, 1);
}

#[test]
fn writes_leave_a_silent_cluster_and_synchronous_ones_are_refused() {
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let installation = Installation::start_with_gateways(shape, 1, &[SMALL_CHUNKS, SMALL_SEGMENTS].concat());
    installation.wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    installation.run("bucket create vault --clusters 2 --cluster-ack sync".split(' ')).ok();
    let tree = installation.scratch().join("tree");
    std::fs::create_dir(&tree).unwrap();
    for number in 0..FILES {
        write_generated(&tree.join(number.to_string()), LENGTH as u64, number);
    }
    let s3 = &s3_client(&installation, "admin");
    let library = block_on(connect(&installation));
    let mounts_client = block_on(connect(&installation));
    let attach = |path: &str| Driver::attach(&mounts_client, path.parse().unwrap(), Mode::Shared, |_| {}).unwrap();
    let mount = attach("/admin");
    let mut synchronous = attach("/vault");
    let new_files = create_empty_files(&synchronous, attach("/vault"));
    let caller = installation.caller();

    signal(installation.find("beta-1").pid.unwrap(), "STOP");
    std::thread::scope(|scope| {
        scope.spawn(|| caller.run(["upload", "-r", tree.to_str().unwrap(), "/admin/tree"]).ok());
        for number in 0..FILES {
            let length = if number < FILES / 2 { LENGTH } else { STREAMED_LENGTH };
            scope.spawn(move || s3.send("PUT", &format!("s3-{number}"), &[], &vec![7; length]).expect(200));
        }
        scope.spawn(|| block_on(join_all((0..FILES).map(|number| upload_twice(&library, number)))));
        scope.spawn(|| block_on(join_all((0..FILES).map(|number| upload_stream(&library, number)))));
        (0..FILES).for_each(|number| mount.write(&format!("mount-{number}"), &vec![7; LENGTH]).unwrap());
    });
    mount.unmount();
    assert!(library.connection().failovers() > 0);
    for number in 0..FILES {
        assert!(s3.get(&format!("mount-{number}")).body == vec![7; LENGTH]);
        assert_eq!(s3.get(&format!("s3-{number}")).body.first(), Some(&7));
    }

    installation.run(["upload", tree.join("0").to_str().unwrap(), "/vault/cli"]).fails(5, "E_NOT_ENOUGH_CLUSTERS");
    let reply = s3_client(&installation, "vault").send("PUT", "s3", &[], &vec![7; LENGTH]).expect(503);
    assert!(reply.text().contains("requires 2 clusters"), "{}", reply.text());
    check_refused_files(&synchronous, new_files);
    assert_eq!(synchronous.close().unsaved_files, 6);
    check_early_lookup(Driver::attach(&mounts_client, "/vault".parse().unwrap(), Mode::NoDelegations, |_| {}).unwrap());
    let trash = installation.run(["--json", "trash", "list", "/vault"]).ok().out;
    assert!(!trash.contains("/vault/refused"), "{trash}");
}
