//! This build applies log commands exactly as the releases did (P12).
//!
//! Members of two releases apply the same log during a rolling upgrade, and store refusals in their tables. The text of
//! a refusal and the order of two checks are therefore replicated state. `tests/recordings/` has random logs with the
//! replies and table digests of each release. The replies include recalls and the answers to retries, and the digests
//! include the texts, actors and classes of audit records.
//!
//! The recording of a release never changes. An unreleased level N has `level-N.pb.gz`, which the release replaces with
//! its own. After an intended change of that level, extend `generator/`, delete the file, and run:
//!
//! ```console
//! $ DBFS_FIXTURE=level-N cargo test -p dbfs-supernode --test whole_group record_the_logs -- --ignored
//! ```

mod coverage;
mod feed;
mod generator;
mod member;
mod recording;

use std::path::{Path, PathBuf};

use consensus::Machine;
use dbfs_supernode::{NamesMachine, names_machine};

use coverage::declaration_of;
use generator::{Plan, THEMES, explore, generate, lose_rights, move_files, run_project};
use member::{decode, replay};
use recording::Recording;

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
#[ignore = "writes a recording"]
fn record_the_logs_of_this_release() {
    let name = std::env::var("DBFS_FIXTURE").expect("DBFS_FIXTURE names the release or the level");
    let level = names_machine().level().get();
    let mut logs = vec![lose_rights(level), move_files(level), run_project(level)];
    logs.extend(explore(plans(level)));
    let commands = logs.iter().flat_map(|log| log.commands());
    let declarations = commands.map(|(command, _)| declaration_of(&decode(command))).collect();
    Recording { logs, level, declarations }.write(&recordings().join(format!("{name}.pb.gz")));
}

/// One log for each theme. Every third one begins at the previous release's level.
fn plans(last_level: u32) -> impl Iterator<Item = Plan> {
    (0..THEMES.len() as u64).map(move |number| Plan {
        seed: u64::from(last_level) * 1000 + number,
        first_level: if number % 3 == 2 { NamesMachine::FLOOR.get() } else { last_level },
        last_level,
        commands: 400,
    })
}
