//! Compares the S3 API with MinIO and SeaweedFS, through rclone with the same options.
//!
//! `rclone` must be in `PATH`. The columns of `minio` and `weed` are skipped if these programs are missing. Every round
//! starts each system with empty directories, and only one system runs at a time. The driver only waits for rclone, so
//! it needs no optimized build: `cargo test -p dbfs --bench measurements -- s3 --dbfs target/release/dbfs`.

mod systems;

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Parser;
use common::time::Clock;
use common::units::ByteCount;
use dbfs_tests::{Ran, dbfs_binary, digest_of, until, write_generated};

use systems::{Server, System};

pub(crate) const NAME: &str = "s3";

const DIRECTIONS: [&str; 2] = ["Upload", "Download"];

/// Each list is separated by commas.
#[derive(Parser)]
#[command(name = NAME)]
struct Options {
    /// The binary to measure. Default: the binary of this build.
    #[arg(long)]
    dbfs: Option<PathBuf>,
    #[arg(long, value_delimiter = ',', default_value = "dbfs,dbfs-single,minio,seaweedfs")]
    only: Vec<System>,
    /// The workloads, each as COUNTxSIZE.
    #[arg(long, value_delimiter = ',', default_value = "2000x1KiB,256x1MiB,1x1GiB", value_parser = parse_workload)]
    objects: Vec<Workload>,
    /// The number of objects that rclone transfers at a time.
    #[arg(long, default_value_t = 16)]
    transfers: u32,
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

#[derive(Clone, Copy)]
struct Workload {
    count: u64,
    size: ByteCount,
}

fn parse_workload(text: &str) -> anyhow::Result<Workload> {
    let (count, size) = text.split_once('x').ok_or_else(|| anyhow::anyhow!("expected COUNTxSIZE, such as 256x1MiB"))?;
    Ok(Workload { count: count.parse()?, size: size.parse()? })
}

/// The local files of a workload, which are named by their index.
struct Files {
    directory: PathBuf,
    digests: Vec<String>,
}

pub(crate) fn compare_with_minio_and_seaweedfs() {
    let flags = std::env::args().filter(|argument| argument != "--bench").skip_while(|word| !word.starts_with("--"));
    let mut options = Options::parse_from([NAME.to_owned()].into_iter().chain(flags));
    let dbfs = options.dbfs.clone().unwrap_or_else(dbfs_binary);
    assert!(print_version(Command::new("rclone").arg("version")), "install rclone");
    options.only.retain(|system| print_version(&mut system.version_command(&dbfs)));

    let scratch = tempfile::tempdir().unwrap();
    let sources: Vec<Files> = options.objects.iter().enumerate().map(|one| generate(scratch.path(), one)).collect();
    // Indexed by system, row of the table and round.
    let mut seconds = vec![vec![Vec::new(); DIRECTIONS.len() * sources.len()]; options.only.len()];
    for round in 0..options.rounds as usize {
        // Each round begins with another system.
        for index in (0..options.only.len()).map(|turn| (turn + round) % options.only.len()) {
            let system = options.only[index];
            let times = measure(&system.start(&dbfs), &sources, options.transfers);
            eprintln!("round {}, {}: {times:.2?} s", round + 1, system.title());
            seconds[index].iter_mut().zip(times).for_each(|(rounds, time)| rounds.push(time));
        }
    }
    print_table(&options, &seconds);
}

/// Returns whether the program is installed.
fn print_version(command: &mut Command) -> bool {
    let output = command.output();
    match &output {
        Ok(output) => println!("{}", String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default()),
        Err(error) => eprintln!("SKIPPED: cannot run {}: {error}", command.get_program().display()),
    }
    output.is_ok()
}

fn generate(scratch: &Path, (index, workload): (usize, &Workload)) -> Files {
    let directory = scratch.join(index.to_string());
    std::fs::create_dir(&directory).unwrap();
    let write = |number: u64| write_generated(&directory.join(number.to_string()), workload.size.get(), number);
    Files { digests: (0..workload.count).map(write).collect(), directory }
}

/// Returns the seconds of the upload and of the download of each workload. Verifies the downloads.
fn measure(server: &Server, sources: &[Files], transfers: u32) -> Vec<f64> {
    let rclone = |arguments: &[&str]| {
        let mut rclone = Command::new("rclone");
        rclone.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("AWS_EC2_METADATA_DISABLED", "true");
        rclone.env("RCLONE_S3_ACCESS_KEY_ID", &server.key_id).env("RCLONE_S3_SECRET_ACCESS_KEY", &server.secret);
        rclone.args(["--config", "", "--s3-provider", "Other", "--s3-endpoint", &server.endpoint, "--retries", "1"]);
        Ran::from(rclone.args(["--transfers", &transfers.to_string()]).args(arguments).output().unwrap())
    };
    // The first write also makes SeaweedFS create its volumes.
    let first = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    write_generated(&first, 100 << 10, 0);
    until("a first upload", || {
        let ran = rclone(&["copy", "--low-level-retries", "1", first.to_str().unwrap(), ":s3:bench/first"]);
        if ran.code == 0 { Ok(()) } else { Err(ran) }
    });
    let time = |from: &str, to: &str| {
        rustix::fs::sync();
        let clock = Clock::real();
        let begun = clock.now();
        rclone(&["copy", from, to]).ok();
        rustix::fs::sync();
        clock.now().since(begun).as_secs_f64()
    };
    let mut seconds = Vec::new();
    for (index, files) in sources.iter().enumerate() {
        let (remote, copy) = (format!(":s3:bench/{index}"), tempfile::tempdir().unwrap());
        seconds.push(time(files.directory.to_str().unwrap(), &remote));
        seconds.push(time(&remote, copy.path().to_str().unwrap()));
        for (number, digest) in files.digests.iter().enumerate() {
            assert_eq!(&digest_of(&copy.path().join(number.to_string())), digest, "{remote}/{number}");
        }
    }
    seconds
}

/// Prints median rates. A ratio compares DBFS with the faster peer of the same round.
fn print_table(options: &Options, seconds: &[Vec<Vec<f64>>]) {
    let systems = || options.only.iter().zip(seconds);
    let peers: Vec<_> = systems().filter(|(system, _)| system.is_peer()).map(|(_, rows)| rows).collect();
    let compared = || systems().filter(|(system, _)| !system.is_peer() && !peers.is_empty());
    let mut titles = vec!["Operation".to_owned(), "Unit".to_owned()];
    titles.extend(systems().map(|(system, _)| system.title().to_owned()));
    titles.extend(compared().map(|(system, _)| format!("{} / faster peer", system.title())));
    println!("\n| {} |\n|{}", titles.join(" | "), "---|".repeat(titles.len()));

    let operations = options.objects.iter().flat_map(|workload| DIRECTIONS.map(|direction| (workload, direction)));
    for (row, (Workload { count, size }, direction)) in operations.enumerate() {
        let mibs = size.get() as f64 / f64::from(1 << 20);
        let (unit, amount) = if mibs < 1.0 { ("objects/s", *count as f64) } else { ("MiB/s", *count as f64 * mibs) };
        let mut cells = vec![format!("{direction} {count} x {size}"), unit.to_owned()];
        cells.extend(systems().map(|(_, rows)| format!("{:.0}", amount / median(rows[row].clone()))));
        for (_, rows) in compared() {
            let fastest = |round: usize| peers.iter().map(|peer| peer[row][round]).fold(f64::INFINITY, f64::min);
            let ratios = rows[row].iter().enumerate().map(|(round, own)| fastest(round) / own);
            cells.push(format!("{:.2}", median(ratios.collect())));
        }
        println!("| {} |", cells.join(" | "));
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
