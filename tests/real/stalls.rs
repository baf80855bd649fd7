//! Measures how long transfers wait for a node that hangs or dies. It asserts nothing, because other processes share the
//! processors. Run it by hand: `cargo test --release -p dbfs --test real -- --ignored --nocapture stalls`.

use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use client::{Client, Settings};
use common::path::RemotePath;
use common::time::Clock;
use dbfs_tests::{Installation, Shape, signal};

const FILES: usize = 40;
const FILE_BYTES: usize = 1 << 20;

pub(crate) async fn connect(installation: &Installation) -> Client {
    let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
    let client = Client::connect(Settings::new(vec![installation.processes[0].control.clone()], ca)).await;
    let (client, password) = (client.unwrap(), installation.data().join("admin.password"));
    client.login("admin", std::fs::read_to_string(password).unwrap().trim()).await.unwrap();
    client
}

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

/// Does `work` for each file, and prints the usual and the longest time.
async fn measure(what: &str, work: impl AsyncFn(usize)) {
    let (clock, mut times) = (Clock::real(), Vec::new());
    for number in 0..FILES {
        let begun = clock.now();
        work(number).await;
        times.push(clock.now().since(begun));
    }
    times.sort();
    eprintln!("{what:36} p50 {:>9.1?}  longest {:>9.1?}", times[FILES / 2], times[FILES - 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn how_long_stalls_are() {
    common::tls::install_provider();
    let slow_to_judge = [("DBFS__CHUNKSERVER__TIMINGS__SUSPECT_AFTER", "20s")];
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &slow_to_judge);
    let first = connect(&installation).await;
    measure("write, all nodes well", async |number| write(&first, number).await).await;
    measure("read, all nodes well", async |number| read(&first, number).await).await;
    for (name, what) in [("STOP", "hangs"), ("KILL", "dies")] {
        for is_read in [true, false] {
            let leader = installation.leader_of("alpha");
            let victim = ["alpha-1", "alpha-2", "alpha-3"].into_iter().find(|name| *name != leader).unwrap();
            // Its connections to the nodes are open.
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
            installation.wait_until_whole();
        }
    }
}

/// Uploads and downloads in turns with the repair of a dead node's chunks paused and running, as long as there is something to
/// copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn what_repair_costs_users() {
    const SIZE: usize = 64 << 20;
    common::tls::install_provider();
    let soon = [("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "3s")];
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 4 };
    let mut installation = Installation::start_with(shape, &soon);
    let (client, clock) = (connect(&installation).await, Clock::real());
    let upload = async |number: usize| {
        let source = Source::bytes(vec![number as u8; SIZE]);
        client.upload(source, &path(number), UploadOptions::default()).await.unwrap();
    };
    for number in 0..48 {
        upload(number).await;
    }
    client.set_repair("alpha", true, false).await.unwrap();
    let leader = installation.leader_of("alpha");
    let victim = ["alpha-1", "alpha-2", "alpha-3"].into_iter().find(|name| *name != leader).unwrap();
    installation.process(victim).kill();
    let repair = async || client.status().await.unwrap().clusters.remove(0).repair;
    while repair().await.left.get() == 0 {
        clock.sleep(Duration::from_millis(100)).await;
    }
    let mut sums = [[Duration::ZERO; 2]; 2];
    let mut round = 0;
    while repair().await.left.get() > 0 {
        round += 1;
        for runs in [false, true] {
            client.set_repair("alpha", !runs, false).await.unwrap();
            clock.sleep(Duration::from_millis(500)).await;
            // What was begun before a pause is ended.
            while !runs && repair().await.copying > 0 {
                clock.sleep(Duration::from_millis(100)).await;
            }
            let (before, begun) = (repair().await.left.get(), clock.now());
            upload(100 + round).await;
            upload(200 + round).await;
            let written = clock.now();
            for number in 0..4 {
                read(&client, number).await;
            }
            let (wrote, read) = (written.since(begun), clock.now().since(written));
            let copied = before.saturating_sub(repair().await.left.get()) >> 20;
            eprintln!("repair {runs:5}: write {wrote:>7.1?}  read {read:>7.1?}  copied {copied} MiB");
            sums[usize::from(runs)][0] += wrote;
            sums[usize::from(runs)][1] += read;
        }
    }
    let [without, with] = sums.map(|sums| sums.map(|sum| sum.as_secs_f64()));
    eprintln!("repair makes writes {:.2} and reads {:.2} times as long", with[0] / without[0], with[1] / without[1]);
}
