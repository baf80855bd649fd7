//! The two tiers of tests. `cargo test` runs the first, which needs neither root nor outside programs, and
//! `DBFS_TIER=second cargo test` runs the other tests. `tests/tiers.txt` assigns the tests to the tiers.
//!
//! A binary that is started without a test name restarts itself with the names of the tier's tests. The other tests are
//! then filtered out: they are neither printed nor counted as passed. `#[ignore]` would print a line for each of them,
//! and could not distinguish the second tier from the soak. A test that is selected by name runs in any tier.

mod rules;

use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use self::rules::Rules;

const VARIABLE: &str = "DBFS_TIER";
const RULES_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tiers.txt");

/// The number of installations that tests of the first tier may start for themselves. Each costs a newcomer several
/// seconds of CPU time, so give a reason in the commit that raises this number.
const INSTALLATIONS_MAX: u32 = 25;

/// The options of the test harness that take the next argument as their value.
const OPTIONS_WITH_VALUE: [&str; 7] =
    ["--color", "--format", "--logfile", "--shuffle-seed", "--skip", "--test-threads", "-Z"];
/// With one of these options, the caller selects the tests, or runs none.
const SELECTING_OPTIONS: [&str; 5] = ["--ignored", "--include-ignored", "--bench", "--help", "-h"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Tier {
    First,
    Second,
}

/// Whether this process runs the first tier.
pub fn is_first_tier() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|tier| tier == "first")
}

/// Returns `first` in the first tier, and otherwise `full`. Use it for a number of seeds or steps, and assign the test
/// to `both` tiers, so that CI runs the full number.
pub fn by_tier<T>(first: T, full: T) -> T {
    if is_first_tier() { first } else { full }
}

/// The `count` seeds from `first` on. The first tier gets the first of them, and the second tier the others.
pub fn seeds_of_tier(first: u64, count: u64) -> Range<u64> {
    let is_second_tier = std::env::var_os(VARIABLE).is_some_and(|tier| tier == "second");
    first + u64::from(is_second_tier)..first + by_tier(1, count)
}

/// Records that a test starts its own installation.
///
/// # Panics
/// The first tier exceeds [`INSTALLATIONS_MAX`].
pub(crate) fn count_installation() {
    static STARTED: AtomicU32 = AtomicU32::new(0);
    assert!(
        !is_first_tier() || STARTED.fetch_add(1, Ordering::Relaxed) < INSTALLATIONS_MAX,
        "the first tier starts more than {INSTALLATIONS_MAX} installations: share one, or use the second tier"
    );
}

/// Replaces this process with one that runs the tests of the requested tier. Returns if the caller has selected tests.
pub(crate) fn restart_with_selection() -> Result<(), String> {
    // `std::env::args` is empty before `main` with some C libraries.
    let Ok(command_line) = std::fs::read_to_string("/proc/self/cmdline") else { return Ok(()) };
    let arguments: Vec<&str> = command_line.split_terminator('\0').skip(1).collect();
    let requested = std::env::var(VARIABLE).unwrap_or_else(|_| "first".to_owned()).to_ascii_lowercase();
    let tier = match requested.as_str() {
        "first" => Tier::First,
        "second" => Tier::Second,
        "all" => return Ok(()),
        _ => return Err(format!("{VARIABLE} is '{requested}', but must be first, second or all")),
    };
    if selects_tests(&arguments) || cfg!(fuzzing) {
        return Ok(());
    }
    let program = std::env::current_exe().map_err(|error| format!("cannot find the test binary: {error}"))?;
    let text = std::fs::read_to_string(RULES_FILE).map_err(|error| format!("cannot read {RULES_FILE}: {error}"))?;
    let rules = Rules::parse(&text, binary_name(&program))?;
    rules.check_all_match(&list(&program, &[])?)?;
    let ignored = list(&program, &["--ignored"])?;
    let mut tests = list(&program, &arguments)?;
    tests.retain(|test| rules.includes(tier, test) && !ignored.contains(test));
    // The empty name matches no test. Without any name, all tests would run.
    let error =
        Command::new(&program).args(arguments).args(["--exact", ""]).args(tests).env(VARIABLE, requested).exec();
    Err(format!("cannot restart {}: {error}", program.display()))
}

fn selects_tests(arguments: &[&str]) -> bool {
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        if OPTIONS_WITH_VALUE.contains(argument) {
            arguments.next();
        } else if SELECTING_OPTIONS.contains(argument) || !argument.starts_with('-') {
            return true;
        }
    }
    false
}

/// The name of the test target, without the hash that cargo appends.
fn binary_name(program: &Path) -> &str {
    let file = program.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    file.rsplit_once('-').map_or(file, |(name, _)| name)
}

/// The tests of all tiers that `program` runs with `arguments`.
fn list(program: &Path, arguments: &[&str]) -> Result<Vec<String>, String> {
    let mut command = Command::new(program);
    command.args(arguments.iter().filter(|argument| **argument != "--list")).arg("--list").env(VARIABLE, "all");
    let output = command.output().map_err(|error| format!("cannot list the tests: {error}"))?;
    if !output.status.success() {
        return Err(format!("cannot list the tests: {}", String::from_utf8_lossy(&output.stderr)));
    }
    let listing = String::from_utf8_lossy(&output.stdout);
    Ok(listing.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_and_selecting_options_override_the_tier() {
        for arguments in [&[][..], &["--nocapture"], &["--test-threads", "2"], &["--skip", "slow", "--list"]] {
            assert!(!selects_tests(arguments), "{arguments:?}");
        }
        for arguments in [&["upload"][..], &["--exact", ""], &["--test-threads=2", "upload"], &["--ignored"]] {
            assert!(selects_tests(arguments), "{arguments:?}");
        }
    }

    #[test]
    fn tiers_together_list_every_test_of_a_binary() {
        let program = std::env::current_exe().unwrap();
        let count = |tier: &str| {
            let output = Command::new(&program).arg("--list").env(VARIABLE, tier).output().unwrap();
            output.status.success().then(|| String::from_utf8_lossy(&output.stdout).matches(": test\n").count())
        };
        assert!(count("all") > Some(1));
        assert_eq!([count("first"), count("Second"), count("third")], [count("all"), Some(0), None]);
    }
}
