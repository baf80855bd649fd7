//! Compares `dbfs upload -r` and `dbfs download -r` with SeaweedFS and MinIO, and prints Markdown tables.
//!
//! SeaweedFS receives files from `weed filer.copy`. rclone does all other transfers of the peers. A peer is skipped if
//! its program is not in `PATH`.

use std::path::PathBuf;
use std::process::Command;

use crate::contenders::{self, Contender, System, list_ratios};
use crate::options::{parse_directory, parse_file};
use crate::report::{median, print_table};
use crate::run::Run;
use crate::systems::{BUCKET, Server, print_version, run_rounds, start_installation};
use crate::workload::{Files, Timing, UniformFiles, time};

const ROUNDS: usize = 2;
/// The table rows of each workload. rclone never calls fsync, so both download rows of a peer show the same timing.
const OPERATIONS: [&str; 3] = ["up", "down", "down, `--no-fsync`"];

#[derive(clap::Args)]
#[command(after_help = "Each list is separated by commas.")]
pub(crate) struct Options {
    #[arg(long, value_delimiter = ',', default_value = "dbfs,seaweedfs,minio,seaweedfs-durable,minio-durable")]
    only: Vec<System>,
    /// A second `dbfs` binary, which runs beside the first.
    #[arg(long, value_name = "FILE", value_parser = parse_file)]
    other_build: Option<PathBuf>,
    /// Each workload is COUNTxSIZE or `tree`.
    #[arg(long, value_delimiter = ',', value_parser = parse_workload)]
    #[arg(default_value = "2000x1KiB,1000x100KiB,200x1MiB,1x1GiB,tree")]
    workloads: Vec<Workload>,
    /// The files of the workload `tree`. Default: the tracked files of this repository.
    #[arg(long, value_name = "DIR", value_parser = parse_directory)]
    tree: Option<PathBuf>,
    /// The number of files that the clients of the peers transfer at a time.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..))]
    transfers: u32,
}

#[derive(Clone, Copy)]
enum Workload {
    Uniform(UniformFiles),
    Tree,
}

fn parse_workload(text: &str) -> anyhow::Result<Workload> {
    if text == "tree" { Ok(Workload::Tree) } else { text.parse().map(Workload::Uniform) }
}

pub(crate) fn compare_transfers_with_seaweedfs_and_minio(run: &Run, options: &Options) {
    assert!(!options.only.contains(&System::DbfsHttps), "this scenario uses no gateway; pass dbfs, not dbfs-https");
    let contenders = contenders::select(&options.only, options.other_build.as_deref());
    let has_peers = contenders.iter().any(|contender| !contender.system.is_dbfs());
    assert!(!has_peers || print_version("rclone", "version"), "install rclone");
    let prepare = |workload: &Workload| match workload {
        Workload::Uniform(uniform) => Files::generate(*uniform),
        Workload::Tree => Files::copy_tree(options.tree.as_deref()),
    };
    let sources: Vec<Files> = options.workloads.iter().map(prepare).collect();
    let rounds = run.rounds_or(ROUNDS);
    let timings = run_rounds(&Vec::from_iter(&contenders), rounds, |contender, round| {
        let timings = match contender.system.is_dbfs() {
            true => measure_dbfs(contender, &sources),
            false => measure_peer(&contender.start(), options, &sources),
        };
        let cells: Vec<String> = timings.iter().map(|timing| format_medians(&[*timing])).collect();
        eprintln!("round {round}, {}: {}", contender.title, cells.join(", "));
        timings
    });
    let rounds = common::human::count(rounds as u64, "round");
    println!("\nSeconds for the whole command, median of {rounds}. In parentheses: including a final `sync`.");
    print_results(&sources, &contenders, &timings);
}

/// Returns one timing per row of the table.
fn measure_dbfs(contender: &Contender, sources: &[Files]) -> Vec<Timing> {
    let installation = start_installation(&contender.program, contender.shape(), 0, &[]);
    let dbfs = installation.caller().with_program(&contender.program);
    let upload = |files: &Files, to: &str| time(dbfs.command().args(["upload", "-r"]).arg(files.path()).arg(to)).0;
    upload(&Files::generate_warm_up(), "/admin/first");
    let measure = |files: &Files| {
        let [first, second] = [1, 2].map(|copy| format!("/admin/{}-{copy}", files.name()));
        let up = upload(files, &first);
        let down = files.time_download(dbfs.command().args(["download", "-r", &first]));
        // Every download is the first read of its files, so that it gains nothing from an earlier download.
        upload(files, &second);
        let unsynced = files.time_download(dbfs.command().args(["download", "-r", "--no-fsync", &second]));
        [up, down, unsynced]
    };
    sources.iter().flat_map(measure).collect()
}

/// Returns one timing per row of the table.
fn measure_peer(server: &Server, options: &Options, sources: &[Files]) -> Vec<Timing> {
    let upload = |files: &Files| {
        let Some(filer) = &server.filer else { return server.upload_command(files, options.transfers) };
        let mut weed = Command::new("weed");
        // It looks for its TLS settings in the working directory.
        weed.current_dir(&server.data);
        weed.args(["-logtostderr", "filer.copy", "-c", &options.transfers.to_string()]);
        weed.arg(files.path()).arg(format!("{filer}/buckets/{BUCKET}/"));
        weed
    };
    server.wait_until_writable();
    time(&mut upload(&Files::generate_warm_up()));
    let measure = |files: &Files| {
        let (up, _) = time(&mut upload(files));
        let down = server.time_download(files, options.transfers);
        [up, down, down]
    };
    sources.iter().flat_map(measure).collect()
}

/// `timings` is indexed by contender, round and row.
fn print_results(sources: &[Files], contenders: &[Contender], timings: &[Vec<Vec<Timing>>]) {
    let ratios = list_ratios(contenders);
    let mut times = vec![vec!["Workload".to_owned()]];
    times[0].extend(contenders.iter().map(|contender| contender.title.clone()));
    let mut speeds = vec![vec!["Workload".to_owned()]];
    speeds[0].extend(ratios.iter().map(|ratio| ratio.title.clone()));

    let labels = sources.iter().flat_map(|files| OPERATIONS.map(|operation| format!("{} {operation}", files.title)));
    for (row, label) in labels.enumerate() {
        let mut cells = vec![label.clone()];
        for rounds in timings {
            cells.push(format_medians(&rounds.iter().map(|rows| rows[row]).collect::<Vec<_>>()));
        }
        times.push(cells);

        let mut cells = vec![label];
        for ratio in &ratios {
            let of_round = |round: usize| {
                let timing = |contender: usize| timings[contender][round][row];
                Timing {
                    exited: ratio.compute(|contender| timing(contender).exited),
                    synced: ratio.compute(|contender| timing(contender).synced),
                }
            };
            cells.push(format_medians(&(0..timings[ratio.own].len()).map(of_round).collect::<Vec<_>>()));
        }
        speeds.push(cells);
    }
    print_table(&times);
    if !ratios.is_empty() {
        println!("\nSpeed relative to the faster peer of the same round. Above 1, DBFS is faster.");
        print_table(&speeds);
    }
}

fn format_medians(rounds: &[Timing]) -> String {
    let (exited, synced) = (rounds.iter().map(|one| one.exited), rounds.iter().map(|one| one.synced));
    format!("{:.2} ({:.2})", median(exited), median(synced))
}
