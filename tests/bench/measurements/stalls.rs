//! Measures how long transfers wait for a node that hangs or dies, and how much background work slows them.

use std::time::Duration;

use bench::Latency;
use client::Client;
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::time::Clock;
use dbfs_tests::{Installation, Shape, signal};

use crate::clients::connect;
use crate::report::median;
use crate::run::Run;
use crate::timing::{latency, rate};

const FILES: usize = 40;
const FILE_BYTES: usize = 1 << 20;

fn path(number: usize) -> RemotePath {
    format!("/admin/stalls/{number}").parse().unwrap()
}

async fn write(client: &Client, number: usize) {
    let source = Source::bytes(vec![number as u8; FILE_BYTES]);
    client.upload(source, &path(number), UploadOptions::default()).await.unwrap();
}

async fn read(client: &Client, number: usize) {
    client.download(&path(number), Sink::discard(), DownloadOptions::default()).await.unwrap();
}

/// Runs `work` for each file, and prints the median and the maximum time.
async fn measure(what: &str, work: impl AsyncFn(usize)) {
    let Latency { p50, max, .. } = latency(FILES, work).await;
    println!("{what:36} p50 {p50:6.1} ms  longest {max:6.1} ms");
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(crate) async fn measure_stalls() {
    let slow_to_judge = [("DBFS__CHUNKSERVER__TIMINGS__SUSPECT_AFTER", "20s")];
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &slow_to_judge);
    let first = connect(&installation).await;
    measure("write, all nodes well", async |number| write(&first, number).await).await;
    measure("read, all nodes well", async |number| read(&first, number).await).await;
    for (name, what) in [("STOP", "hangs"), ("KILL", "dies")] {
        for is_read in [true, false] {
            let victim = &installation.follower_of("alpha");
            // Warm-up: opens the client's connections to the nodes.
            let client = connect(&installation).await;
            for number in 0..8 {
                read(&client, number).await;
                write(&client, FILES + number).await;
            }
            let pid = installation.process(victim).pid.unwrap();
            signal(pid, name);
            let clock = Clock::real();
            clock.sleep(Duration::from_millis(20)).await;
            match is_read {
                true => measure(&format!("read, a node {what}"), async |number| read(&client, number).await).await,
                false => {
                    measure(&format!("write, a node {what}"), async |number| write(&client, number).await).await;
                }
            }
            signal(pid, "CONT");
            if name == "KILL" {
                installation.restart(victim, &[]);
            }
            installation.wait_until_healthy();
        }
    }
}

/// Uploads and downloads as fast as one client can, alternately without and with the background `work`. Writes up to 60
/// GB.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(crate) async fn background_work_cost(run: &Run, work: &str) {
    const SIZE: usize = 64 << 20;
    const ROUNDS: usize = 8;
    const LASTING: Duration = Duration::from_secs(2);
    let soon = [("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "3s"), ("DBFS__CHUNKSERVER__TIMINGS__SCRUB_PERIOD", "20s")];
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 4 };
    let mut installation = Installation::start_with(shape, &soon);
    let (client, clock) = (connect(&installation).await, Clock::real());
    let content = bytes::Bytes::from(vec![1; SIZE]);
    let upload = async |number: usize| {
        client.upload(Source::bytes(content.clone()), &path(number), UploadOptions::default()).await.unwrap();
    };
    let caller = installation.caller();
    let order = |work: &str, what: &str| drop(caller.run([work, what]).ok());
    ["rebalance", "heal", "scrub"].into_iter().for_each(|work| order(work, "pause"));
    for number in 0..if work == "heal" { 128 } else { 48 } {
        upload(number).await;
    }
    let repair = async || client.monitoring().status().await.unwrap().clusters.remove(0).repair;
    if work == "heal" {
        let victim = &installation.follower_of("alpha");
        installation.process(victim).kill();
        while repair().await.left.get() == 0 {
            clock.sleep(Duration::from_millis(100)).await;
        }
    }
    let (writes, reads) = (
        async || rate(1, LASTING, async |n| upload(1000 + n).await).await,
        async || rate(1, LASTING, async |n| read(&client, n % 4).await).await,
    );
    let mut rounds = Vec::new();
    for runs in [false, true].repeat(run.rounds_or(ROUNDS)) {
        order(work, if runs { "start" } else { "pause" });
        // Start the client load before the background work ramps up. If the work was just paused, wait for its running
        // copy operations to finish.
        reads().await;
        while !runs && repair().await.copying > 0 {
            clock.sleep(Duration::from_millis(100)).await;
        }
        let rates = [writes().await, reads().await].map(|rate| rate * (SIZE >> 20) as f64);
        let left = repair().await.left.get() >> 20;
        eprintln!("{work} {runs:5}: write and read {rates:4.0?} MiB/s, {left} MiB lack a copy");
        rounds.push(rates);
    }
    // The speed of a shared disk can change abruptly. Such a change distorts one round, but not the median.
    let kept = |at: usize| 100.0 * median(rounds.chunks(2).map(|pair| pair[1][at] / pair[0][at]));
    let (writes, reads) = (kept(0), kept(1));
    println!("{work} leaves writes {writes:.0} % and reads {reads:.0} % of their throughput");
}
