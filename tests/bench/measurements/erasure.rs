//! Compares the code 4+2 with two replicas, and with MinIO's EC:2 over six directories.
//!
//! All setups run at once and take turns, so that a ratio compares reads of the same round. Repair is paused. Each
//! client reads the files that it uploaded, into memory. `rclone` must be in `PATH`; MinIO is skipped if it is missing.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Installation, Shape, dbfs_binary, until};

use crate::report::{format_ratios, median, print_table};
use crate::run::Run;
use crate::systems::{BUCKET, Server, print_version, run_rounds, s3_of};
use crate::workload::{Files, UniformFiles, time};

const ROUNDS: usize = 3;
const TRANSFERS: u32 = 16;
const NODES: u32 = 7;
/// The replaced replicas are dropped and reclaimed within seconds.
const SETTINGS: &[(&str, &str)] = &[
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "6s"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "6s"),
    ("DBFS__CHUNKSERVER__TIER__PERIOD", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "1s"),
];
/// Reclaiming counts as complete once the size on disk has not changed for this long.
const SETTLED_AFTER: Duration = Duration::from_secs(4);
const TITLES: [&str; 5] = ["Replicas", "4+2", "4+2, two lost", "MinIO", "MinIO, two lost"];
/// The setups to compare, as indices of [`TITLES`].
const RATIOS: [(usize, usize); 4] = [(1, 0), (2, 0), (1, 3), (2, 4)];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The workloads, each as COUNTxSIZE, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "1x512MiB,300x100KiB")]
    objects: Vec<UniformFiles>,
    /// Keep the servers' files in the page cache. By default they are evicted before each read.
    #[arg(long)]
    warm: bool,
}

struct Setup {
    s3: Server,
    /// `None` for MinIO.
    dbfs: Option<Installation>,
}

pub(crate) fn compare_coded_with_replicated(run: &Run, options: &Options) {
    assert!(print_version(dbfs_binary(), "--version") && print_version("rclone", "version"), "install rclone");
    let sources: Vec<_> = options.objects.iter().map(|it| (*it, Files::generate_in(&run.memory, *it))).collect();
    let mut setups: Vec<Setup> = (0..3).map(|index| Setup::dbfs(&sources, index)).collect();
    if print_version("minio", "--version") {
        setups.extend([false, true].map(|is_degraded| Setup::minio(&sources, is_degraded)));
    }
    let ratios = RATIOS.map(|(own, other)| format!("{} / {}", TITLES[own], TITLES[other]));
    let mut table = vec![["Download"].into_iter().chain(TITLES).map(str::to_owned).chain(ratios).collect()];
    for ((workload, files), client) in sources.iter().flat_map(|source| [(source, "dbfs"), (source, "rclone")]) {
        let able: Vec<&Setup> = setups.iter().filter(|setup| client == "rclone" || setup.dbfs.is_some()).collect();
        let seconds = run_rounds(&able, run.rounds_or(ROUNDS), |setup, _| {
            if !options.warm {
                comparison::evict(&setup.s3.data).unwrap();
            }
            match setup.dbfs.as_ref().filter(|_| client == "dbfs") {
                Some(dbfs) => files.download(dbfs, &native_path(files), &[]),
                None => setup.s3.time_download(files, TRANSFERS).exited,
            }
        });
        eprintln!("{}, {client}: {seconds:.2?} s", files.title);
        let (unit, amount) = workload.rate_unit();
        let rate = |index: usize| Some(format!("{:.0}", amount / median(seconds.get(index)?.clone())));
        let ratio = |(own, other): (usize, usize)| {
            Some(format_ratios(seconds.get(other)?.iter().zip(&seconds[own]).map(|(other, own)| other / own)))
        };
        let cells = (0..TITLES.len()).map(rate).chain(RATIOS.map(ratio)).map(|cell| cell.unwrap_or("-".to_owned()));
        table.push([format!("{}, {client}, {unit}", files.title)].into_iter().chain(cells).collect());
    }
    print_table(&table);
}

fn native_path(files: &Files) -> String {
    format!("/{BUCKET}/native-{}", files.name())
}

impl Setup {
    /// Starts and fills the setup with the given index in [`TITLES`].
    fn dbfs(sources: &[(UniformFiles, Files)], index: usize) -> Self {
        let mut dbfs =
            Installation::start_with_gateways(Shape { supernodes: 1, clusters: 1, nodes: NODES }, 1, SETTINGS);
        let s3 = s3_of(&dbfs);
        let is_coded = index > 0;
        let is_degraded = index == 2;
        s3.wait_until_writable();
        dbfs.run(["heal", "pause"]).ok();
        if is_coded {
            until("the policy", || {
                dbfs.try_run(["bucket", "set", BUCKET, "--erasure", "4+2", "--erasure-after", "0s"])
            });
        }
        let disks: Vec<_> = (1..=NODES).map(|node| s3.data.join(format!("alpha-{node}/data/chunks"))).collect();
        let mut total = 0;
        for (UniformFiles { count, size }, files) in sources {
            files.upload(&dbfs, &native_path(files), &[]);
            time(&mut s3.upload_command(files, TRANSFERS));
            let added = 2 * count * size.get();
            total += added;
            if is_coded {
                let rate = added as f64 / f64::from(1 << 20) / convert(&dbfs, total).as_secs_f64();
                println!("{}, twice: converted at {rate:.0} MiB/s", files.title);
            }
            if !is_degraded {
                let bytes = if is_coded { settled_bytes(&disks) } else { allocated_bytes(&disks) };
                print_space(TITLES[index], files, bytes, total);
            }
        }
        if is_degraded {
            settled_bytes(&disks);
            let leader = dbfs.leader_of("alpha");
            let victims = (1..=NODES).rev().map(|node| format!("alpha-{node}")).filter(|name| *name != leader);
            victims.take(2).for_each(|name| dbfs.process(&name).kill());
        }
        Self { s3, dbfs: Some(dbfs) }
    }

    fn minio(sources: &[(UniformFiles, Files)], is_degraded: bool) -> Self {
        let s3 = Server::start_peer("minio-4+2");
        s3.wait_until_writable();
        let mut total = 0;
        for (UniformFiles { count, size }, files) in sources {
            time(&mut s3.upload_command(files, TRANSFERS));
            total += count * size.get();
            if !is_degraded {
                print_space("MinIO", files, allocated_bytes(std::slice::from_ref(&s3.data)), total);
            }
        }
        // Shards are assigned in rotation, so at least one of these two holds data of each object.
        for lost in ["data-0", "data-3"].map(|name| s3.data.join(name)).iter().filter(|_| is_degraded) {
            // A file in its place keeps MinIO from rebuilding the directory.
            until("the directory to be gone", || std::fs::remove_dir_all(lost).and_then(|()| std::fs::write(lost, "")));
        }
        Self { s3, dbfs: None }
    }
}

/// Returns the time until `total` bytes were coded, and then waits until their replicas are dropped.
#[tokio::main(flavor = "current_thread")]
async fn convert(dbfs: &Installation, total: u64) -> Duration {
    dbfs.run(["heal", "start"]).ok();
    let clock = Clock::real();
    let coded = || dbfs.run(["erasure", "status", "--json"]).ok().json()["clusters"][0]["coded_bytes"].as_u64();
    let (begun, mut done) = (clock.now(), None);
    while done < Some(total) {
        clock.sleep(Duration::from_millis(250)).await;
        done = until("the conversion to progress", || Some(coded()).filter(|now| *now > done));
    }
    let taken = clock.now().since(begun);
    dbfs.run(["erasure", "status", "--wait"]).ok();
    dbfs.run(["heal", "pause"]).ok();
    taken
}

#[tokio::main(flavor = "current_thread")]
async fn settled_bytes(directories: &[PathBuf]) -> u64 {
    loop {
        let before = allocated_bytes(directories);
        Clock::real().sleep(SETTLED_AFTER).await;
        if allocated_bytes(directories) == before {
            return before;
        }
    }
}

fn allocated_bytes(directories: &[PathBuf]) -> u64 {
    let entries = directories.iter().flat_map(walkdir::WalkDir::new).flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.blocks() * 512).sum()
}

fn print_space(title: &str, last: &Files, on_disk: u64, stored: u64) {
    println!("{title}, after adding {}: {:.3} bytes on disk per byte", last.title, on_disk as f64 / stored as f64);
}
