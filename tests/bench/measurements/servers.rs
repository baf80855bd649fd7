//! Measures repair time and the cost of idle servers.

use std::time::Duration;

use bench::Processes;
use common::time::Clock;
use dbfs_tests::{Installation, Process, Shape, peak_memory_of, until, write_generated};

use crate::clients::connect;
use crate::timing::{fill, store};

const GIB: u64 = 1 << 30;

/// Kills a node with 1 GiB of chunks and times the repair. The upload rate is printed as a baseline for the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure_repair_time() {
    let soon = [("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "2s")];
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 4 };
    let mut installation = Installation::start_with(shape, &soon);
    let (clock, source) = (Clock::real(), installation.scratch().join("source"));
    write_generated(&source, GIB / 4, 1);
    let victim = &installation.follower_of("alpha");
    let (begun, mut uploaded, mut held) = (clock.now(), 0, 0);
    while held < GIB {
        let path = format!("/admin/{uploaded}");
        installation.run(["upload", source.to_str().unwrap(), &path]).ok();
        let placement = installation.run(["placement", "--json", &path]).ok().json();
        let chunks = placement["chunks"].as_array().unwrap();
        let chunk_bytes = GIB / 4 / chunks.len() as u64;
        let copies = chunks.iter().flat_map(|chunk| chunk["copies"].as_array().unwrap());
        held += copies.filter(|copy| copy["name"] == *victim).count() as u64 * chunk_bytes;
        uploaded += GIB / 4;
    }
    let rate = 2.0 * uploaded as f64 / clock.now().since(begun).as_secs_f64();
    installation.process(victim).kill();
    let killed = clock.now();
    let mut missed = None;
    loop {
        let status = installation.status().unwrap();
        let short = status["clusters"][0]["under_replicated_chunks"] != 0;
        match missed {
            None if short => missed = Some(clock.now().since(killed)),
            Some(missed) if !short => {
                let whole = clock.now().since(killed);
                println!(
                    "{} MiB lost: missed after {missed:.1?}, two copies again after {whole:.1?}, copied {:.0} MB/s; uploads \
                     wrote {:.0} MB/s",
                    held >> 20,
                    held as f64 / (whole - missed).as_secs_f64() / 1e6,
                    rate / 1e6
                );
                return;
            }
            _ => clock.sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Kills a node that stores thousands of small records.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(crate) async fn measure_small_record_repair() {
    const FILES: usize = 10_000;
    let soon = [("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "2s")];
    let mut installation = Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 4 }, &soon);
    let (client, clock) = (connect(&installation).await, Clock::real());
    fill(FILES, async |number| store(&client, &format!("/admin/{number}").parse().unwrap(), 20 << 10).await).await;
    installation.run(["heal", "pause"]).ok();
    let victim = &installation.follower_of("alpha");
    installation.process(victim).kill();
    let lacking = || installation.status().unwrap()["clusters"][0]["under_replicated_chunks"].as_u64().unwrap();
    let lost = until("the loss", || Some(lacking()).filter(|chunks| *chunks > 0));
    installation.run(["heal", "start"]).ok();
    let begun = clock.now();
    until("two copies", || lacking() == 0);
    println!("{lost} records were copied in {:.1?}", clock.now().since(begun));
}

/// Measures the CPU time and memory of an idle installation.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn idle_cost() {
    const LASTING: Duration = Duration::from_secs(60);
    let installation = Installation::start(Shape::ONE_CLUSTER);
    let clock = Clock::real();
    clock.sleep(Duration::from_secs(20)).await;
    let times = || installation.processes.iter().map(processor_time).collect::<Vec<_>>();
    let (before, begun) = (times(), clock.now());
    clock.sleep(LASTING).await;
    let lasted = clock.now().since(begun);
    for (process, (before, after)) in installation.processes.iter().zip(before.into_iter().zip(times())) {
        let share = 100.0 * (after - before).as_secs_f64() / lasted.as_secs_f64();
        let pid = process.pid.unwrap();
        let (now, peak) = (resident_bytes(pid) >> 20, peak_memory_of(pid) >> 20);
        println!("{:12} {share:.2} % of a processor, {now} MiB (at most {peak} MiB)", process.name);
    }
}

/// The CPU time of all threads of a process so far.
fn processor_time(process: &Process) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{}/task", process.pid.unwrap())).unwrap().flatten();
    let used = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("schedstat")).ok());
    Duration::from_nanos(used.map(|text| text.split(' ').next().unwrap().parse::<u64>().unwrap()).sum())
}

pub(crate) fn resident_bytes(pid: u32) -> u64 {
    Processes::new([pid]).memory()[0].get()
}
