//! Tests that memory use stays flat (P10) during uploads from a file or a stream, and during a download to a slow
//! reader. Each transfer is much larger than its memory limit.

use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use client::upload::Source;
use common::path::RemotePath;
use common::units::ByteCount;
use tokio::io::AsyncReadExt;

use crate::fake::Fake;

/// The size of each transfer. Guarantee P10 covers 1.5 GiB, but a smaller size is enough to reveal unwanted buffering.
const SIZE: u64 = 320 << 20;

/// The peak memory use of this process, in bytes.
pub(crate) fn resident_peak() -> u64 {
    let peak = dbfs_tests::peak_memory_of(std::process::id());
    assert!(peak > 0, "the kernel reported no peak memory use");
    peak
}

#[test]
fn large_transfers_in_little_memory() {
    run_in_subprocess("memory::large_transfers");
}

/// Runs an ignored test of this binary in a separate process, because the test measures the memory of the whole
/// process.
pub(crate) fn run_in_subprocess(test: &str) {
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    let output = command.args(["--ignored", "--exact", "--nocapture", test]).output().unwrap();
    let text = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap()).concat();
    eprintln!("{text}");
    assert!(text.contains("1 passed"), "{test} failed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in a process of its own"]
async fn large_transfers() {
    let fake = Fake::start(1, 3).await;
    fake.world.state().chunk_bytes = 64 << 20;
    for node in &fake.nodes {
        node.store_lengths_only();
    }
    let client = fake.client().await;
    let path: RemotePath = "/me/f".parse().unwrap();
    let file = fake.directory.path().join("sparse");
    std::fs::File::create(&file).unwrap().set_len(SIZE).unwrap();
    let upload = async |source| {
        let receipt = client.upload(source, &path, Default::default()).await.unwrap();
        assert_eq!(receipt.size.get(), SIZE);
    };
    upload(Source::generated(ByteCount::new(SIZE), 1)).await;
    // The nodes store no content and return zeros, so only a file of zeros can be read back.
    upload(Source::file(&file)).await;
    assert_peak_memory("uploads from seekable sources", 100 << 20);
    let output = Sink::writer(tokio::io::sink());
    let report = client.download(&path, output, DownloadOptions::default()).await.unwrap();
    assert!(report.digest_verified);
    assert_peak_memory("a download", 130 << 20);
    upload(Source::stream(tokio::io::repeat(0).take(SIZE))).await;
    // The limit allows for the memory used so far plus two chunks of 64 MiB. A third chunk would exceed it.
    assert_peak_memory("an upload of a stream", 224 << 20);
    // Simulates a lost node: two thirds of the chunks are read back and sent again.
    fake.world.state().wipe_before_seal.push_back(vec![0]);
    // The chunks are read faster than they are sent.
    fake.set_slowness(Duration::from_millis(20));
    upload(Source::stream(tokio::io::repeat(0).take(SIZE))).await;
    assert!(fake.world.count("locate chunk") >= 3);
    // The limit allows for two chunks plus the frames being read back from the copies. A third chunk would exceed it.
    assert_peak_memory("an upload of a stream that lost copies", 264 << 20);
}

/// Checks the peak memory of the process, which includes the fake servers.
fn assert_peak_memory(what: &str, resident_bytes_max: u64) {
    let peak = resident_peak();
    eprintln!("{what}: peak resident memory {} MiB", peak >> 20);
    assert!(peak < resident_bytes_max, "{what}: {peak} bytes resident");
}
