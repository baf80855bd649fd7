//! Compares the S3 API with MinIO and SeaweedFS. The client is rclone, with the same options for every system.
//!
//! `rclone` must be in `PATH`. The columns of `minio` and `weed` are skipped if these programs are missing. Every round
//! starts each system with empty directories, and only one system runs at a time.

use clap::ValueEnum;
use dbfs_tests::{Shape, dbfs_binary};

use crate::report::{median, print_table};
use crate::run::Run;
use crate::systems::{Server, print_version, run_rounds, start_dbfs, start_minio, start_seaweedfs};
use crate::workload::{Files, UniformFiles, time};

const ROUNDS: usize = 3;
const DIRECTIONS: [&str; 2] = ["Upload", "Download"];

#[derive(clap::Args)]
#[command(after_help = "Each list is separated by commas.")]
pub(crate) struct Options {
    #[arg(long, value_delimiter = ',', default_value = "dbfs,minio,seaweedfs")]
    only: Vec<System>,
    /// The workloads, each as COUNTxSIZE.
    #[arg(long, value_delimiter = ',', default_value = "2000x1KiB,1000x100KiB,200x1MiB,1x1GiB")]
    objects: Vec<UniformFiles>,
    /// The number of objects that rclone transfers at a time.
    #[arg(long, default_value_t = 16)]
    transfers: u32,
}

#[derive(Clone, Copy, ValueEnum)]
enum System {
    /// Three supernodes, three nodes and two replicas.
    Dbfs,
    /// One supernode and one node, with one replica.
    DbfsSingle,
    /// One process with four directories.
    Minio,
    /// Two replicas, behind one process with a master, a filer and the S3 gateway.
    Seaweedfs,
}

impl System {
    const fn title(self) -> &'static str {
        match self {
            Self::Dbfs => "DBFS",
            Self::DbfsSingle => "DBFS, one node",
            Self::Minio => "MinIO",
            Self::Seaweedfs => "SeaweedFS",
        }
    }

    const fn is_peer(self) -> bool {
        matches!(self, Self::Minio | Self::Seaweedfs)
    }

    fn start(self) -> Server {
        match self {
            Self::Dbfs => start_dbfs(Shape::ONE_CLUSTER),
            Self::DbfsSingle => start_dbfs(Shape { supernodes: 1, clusters: 1, nodes: 1 }),
            Self::Minio => start_minio(4),
            Self::Seaweedfs => start_seaweedfs(2),
        }
    }
}

pub(crate) fn compare_with_minio_and_seaweedfs(run: &Run, mut options: Options) {
    assert!(print_version("rclone", "version"), "install rclone");
    options.only.retain(|system| match system {
        System::Dbfs | System::DbfsSingle => print_version(dbfs_binary(), "--version"),
        System::Minio => print_version("minio", "--version"),
        System::Seaweedfs => print_version("weed", "version"),
    });
    let sources: Vec<Files> = options.objects.iter().copied().map(Files::generate).collect();
    let seconds = run_rounds(&options.only, run.rounds_or(ROUNDS), |system, round| {
        let times = measure(&system.start(), &sources, options.transfers);
        eprintln!("round {round}, {}: {times:.2?} s", system.title());
        times
    });
    print_table(&table(&options, &seconds));
}

/// Returns the seconds of the upload and of the download of each workload. Verifies the downloads.
fn measure(server: &Server, sources: &[Files], transfers: u32) -> Vec<f64> {
    server.wait_until_writable();
    let transfer =
        |files| [time(&mut server.upload_command(files, transfers)).0, server.time_download(files, transfers)];
    sources.iter().flat_map(transfer).map(|timing| timing.synced).collect()
}

/// Returns the median rates. A ratio compares DBFS with the faster peer of the same round.
/// `seconds` is indexed by system, round and row.
fn table(options: &Options, seconds: &[Vec<Vec<f64>>]) -> Vec<Vec<String>> {
    let systems = || options.only.iter().zip(seconds);
    let peers: Vec<_> = systems().filter(|(system, _)| system.is_peer()).map(|(_, rounds)| rounds).collect();
    let compared = || systems().filter(|(system, _)| !system.is_peer() && !peers.is_empty());
    let mut titles = vec!["Operation".to_owned(), "Unit".to_owned()];
    titles.extend(systems().map(|(system, _)| system.title().to_owned()));
    titles.extend(compared().map(|(system, _)| format!("{} / faster peer", system.title())));
    let mut table = vec![titles];

    let operations = options.objects.iter().flat_map(|workload| DIRECTIONS.map(|direction| (workload, direction)));
    for (row, (workload @ UniformFiles { count, size }, direction)) in operations.enumerate() {
        let (unit, amount) = workload.rate_unit();
        let mut cells = vec![format!("{direction} {count} x {size}"), unit.to_owned()];
        cells.extend(
            systems().map(|(_, rounds)| format!("{:.0}", amount / median(rounds.iter().map(|rows| rows[row])))),
        );
        for (_, rounds) in compared() {
            let fastest = |round: usize| peers.iter().map(|peer| peer[round][row]).fold(f64::INFINITY, f64::min);
            let ratios = rounds.iter().enumerate().map(|(round, own)| fastest(round) / own[row]);
            cells.push(format!("{:.2}", median(ratios)));
        }
        table.push(cells);
    }
    table
}
