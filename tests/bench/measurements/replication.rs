//! Measures replication across clusters: the copy rate compared with the upload rate, the replication lag of small
//! files, and read failover.
use std::io::Read;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Installation, Ran, Shape, signal, write_generated};

use crate::run::Run;

const ROUNDS: usize = 5;
const LARGE_BYTES: u64 = 512 << 20;
const SMALL_FILES: usize = 50;

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure_copies_and_failover(run: &Run) {
    let installation = Installation::start(Shape::FULL);
    let (client, clock) = (crate::clients::connect(&installation).await, Clock::real());
    installation.run(["bucket", "set", "admin", "--clusters", "2"]).ok();
    installation.run(["replication", "status", "--wait"]).ok();
    let source = installation.scratch().join("source");
    // Returns two times in seconds: from start to acknowledgement, and from acknowledgement to the copy's publication.
    let time_upload = async |path: String| {
        let begun = clock.now();
        installation.run(["upload", source.to_str().unwrap(), &path]).ok();
        let acknowledged = clock.now();
        while serde_json::to_value(client.stat(&path.parse().unwrap()).await.unwrap()).unwrap()["clusters"][1].is_null()
        {
            clock.sleep(Duration::from_millis(20)).await;
        }
        (acknowledged.since(begun).as_secs_f64(), clock.now().since(acknowledged).as_secs_f64())
    };
    write_generated(&source, LARGE_BYTES, 1);
    for round in 0..run.rounds_or(ROUNDS) {
        let (upload, copy) = time_upload(format!("/admin/large-{round}")).await;
        println!("512 MiB: upload {upload:.2} s, copy {copy:.2} s, {:.0} % of the upload rate", 100.0 * upload / copy);
    }
    write_generated(&source, 100 << 10, 2);
    let mut lags = Vec::new();
    for number in 0..SMALL_FILES {
        lags.push(time_upload(format!("/admin/small-{number}")).await.1);
    }
    lags.sort_by(f64::total_cmp);
    println!("100 KiB: median lag {:.3} s, longest {:.3} s", lags[SMALL_FILES / 2], lags[SMALL_FILES - 1]);
    measure_burst(&installation, &clock);
    for name in ["STOP", "KILL"] {
        println!(
            "SIG{name} to a cluster: longest pause of a download {:.2?}",
            longest_pause(&installation, &clock, name)
        );
    }
}

fn measure_burst(installation: &Installation, clock: &Clock) {
    let tree = installation.generate_directory("tree", 1000, |_| 100 << 10);
    let begun = clock.now();
    installation.run(["upload", "-r", tree.to_str().unwrap(), "/admin/tree"]).ok();
    let acknowledged = clock.now();
    installation.run(["replication", "status", "--wait"]).ok();
    println!(
        "1,000 x 100 KiB: upload {:.2?}, copied {:.2?} later",
        acknowledged.since(begun),
        clock.now().since(acknowledged)
    );
}

/// Starts a download, and sends the signal `name` to every node of the cluster that serves it. Returns the longest
/// pause in the download.
fn longest_pause(installation: &Installation, clock: &Clock, name: &str) -> Duration {
    installation.wait_until_healthy();
    let entry = installation.run(["stat", "--json", "/admin/large-0"]).ok().json();
    let nodes = installation.processes.iter().filter(|process| entry["clusters"][0] == process.cluster);
    let send = |name| nodes.clone().for_each(|node| signal(node.pid.unwrap(), name));
    let mut download = installation.command().args(["download", "/admin/large-0", "-"]).spawn().unwrap();
    let (mut output, mut buffer) = (download.stdout.take().unwrap(), vec![0; 1 << 20]);
    output.read_exact(&mut buffer).unwrap();
    send(name);
    let (mut last, mut longest) = (clock.now(), Duration::ZERO);
    while output.read(&mut buffer).unwrap() > 0 {
        (longest, last) = (longest.max(clock.now().since(last)), clock.now());
    }
    Ran::from(download.wait_with_output().unwrap()).ok();
    if name == "STOP" {
        send("CONT");
    }
    longest
}
