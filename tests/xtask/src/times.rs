//! `cargo xtask times` runs each test alone, and lists the CPU time of the test and of all processes that it starts.
//!
//! Servers detach from the test, so `time` does not count them. Each test therefore runs below a copy of this program
//! that adopts the orphans, and that waits for all of them.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};

use crate::test_runner::{self, Test};
use crate::tools::{cargo, search_path};

/// The task that runs [`measure`].
pub(crate) const MEASURE: &str = "measure-one";

/// Measures the tests whose binary and name, joined by a space, contain one of `filters`. Without filters, it measures
/// both tiers.
pub(crate) fn run(root: &Path, filters: impl Iterator<Item = String>) -> Result<()> {
    let filters: Vec<String> = filters.collect();
    let mut tests = test_runner::build(cargo(root))?;
    tests.retain(|test| {
        let title = format!("{} {}", test.binary, test.name);
        !test.is_ignored && (filters.is_empty() || filters.iter().any(|filter| title.contains(filter)))
    });
    ensure!(!tests.is_empty(), "no test matches; usage: cargo xtask times [TEXT...]");
    let results = test_runner::in_parallel(&tests, |test| seconds_of(root, test));
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    for (test, result) in tests.iter().zip(results) {
        match result {
            Ok(seconds) => rows.push((seconds, test)),
            Err(error) => failures.push(format!("{} {}: {error:#}", test.binary, test.name)),
        }
    }
    rows.sort_by(|left, right| left.0.total_cmp(&right.0));
    for (seconds, test) in &rows {
        let tier = if test.is_first_tier { "first" } else { "second" };
        println!("{seconds:8.2}  {tier:6}  {} {}", test.binary, test.name);
    }
    println!("{:8.2}  CPU seconds in {} tests", rows.iter().map(|row| row.0).sum::<f64>(), rows.len());
    ensure!(failures.is_empty(), "these tests failed:\n{}", failures.join("\n"));
    Ok(())
}

fn seconds_of(root: &Path, test: &Test) -> Result<f64> {
    let inner = test.command();
    let mut outer = Command::new(std::env::current_exe()?);
    outer.arg(MEASURE).arg(inner.get_program()).args(inner.get_args()).env("PATH", search_path(root)?);
    outer.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let output = outer.current_dir(inner.get_current_dir().unwrap_or(root)).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim().parse()?)
}

/// Runs `command`, and prints the CPU seconds that it and all its descendants have used.
pub(crate) fn measure(mut command: impl Iterator<Item = String>) -> Result<()> {
    set_child_subreaper(Some(getpid()))?;
    let mut program = Command::new(command.next().context("no command")?);
    let child = program.args(command).stdin(Stdio::null()).stdout(std::io::stderr()).spawn()?.id();
    let mut has_passed = false;
    // `wait` fails when no descendant is left.
    while let Ok(Some((pid, status))) = wait(WaitOptions::empty()) {
        if u32::try_from(pid.as_raw_pid()) == Ok(child) {
            has_passed = status.exit_status() == Some(0);
        }
    }
    ensure!(has_passed, "the test failed");
    let ticks = ticks_of_children(&std::fs::read_to_string("/proc/self/stat")?).context("parse /proc/self/stat")?;
    println!("{}", ticks as f64 / rustix::param::clock_ticks_per_second() as f64);
    Ok(())
}

/// The sum of `cutime` and `cstime`, which are the fields 16 and 17. The name is field 2.
fn ticks_of_children(stat: &str) -> Option<u64> {
    let after_name = stat.rsplit_once(") ")?.1.split(' ');
    after_name.skip(13).take(2).map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_of_children_counts() {
        assert_eq!(ticks_of_children("7 (a) b) S 1 7 7 0 -1 4194304 90 8 0 0 1000 2000 30 4 20 0 1"), Some(34));
    }
}
