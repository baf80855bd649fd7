//! This build applies log commands exactly as the releases did (P12).
//!
//! Members of two releases apply the same log during a rolling upgrade, and store refusals in their tables. The text of
//! a refusal and the order of two checks are therefore replicated state. `tests/recordings/` has random logs with the
//! replies and table digests of each release.

mod feed;
mod generator;
mod member;
mod recording;

use std::path::{Path, PathBuf};

use consensus::Machine;
use dbfs_supernode::names_machine;

use generator::{Plan, generate};
use member::replay;
use recording::Recording;

/// The number of logs in a recording that begin at the release's own level.
const LOGS_AT_LATEST_LEVEL: usize = 12;

fn recordings() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/recordings")
}

#[test]
fn logs_of_every_release_give_the_recorded_replies_and_tables() {
    let files: Vec<_> = std::fs::read_dir(recordings()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty());
    for file in files {
        for log in Recording::read(&file).logs {
            replay(&log).unwrap_or_else(|difference| panic!("{}: {difference}", file.display()));
        }
    }
}

#[test]
fn random_log_gives_the_same_replies_and_tables_on_two_members() {
    let latest = names_machine().level().get();
    let log = generate(Plan { seed: dbfs_tests::seed(1), first_level: latest, last_level: latest, commands: 1000 });
    replay(&log).unwrap_or_else(|difference| panic!("{difference}"));
}

/// Writes `tests/recordings/$DBFS_FIXTURE.pb.gz`.
#[test]
#[ignore = "writes the recording of a new release"]
fn record_the_logs_of_this_release() {
    let name = std::env::var("DBFS_FIXTURE").expect("DBFS_FIXTURE names the release");
    let logs = plans(names_machine().level().get()).map(generate).collect();
    Recording { logs }.write(&recordings().join(format!("{name}.pb.gz")));
}

/// One short log from each earlier level, and longer ones at `last_level`.
fn plans(last_level: u32) -> impl Iterator<Item = Plan> {
    let first_levels = (1..last_level).chain([last_level; LOGS_AT_LATEST_LEVEL]);
    first_levels.zip(u64::from(last_level) * 1000..).map(move |(first_level, seed)| {
        let commands = if first_level == last_level { 600 } else { 250 };
        Plan { seed, first_level, last_level, commands }
    })
}
