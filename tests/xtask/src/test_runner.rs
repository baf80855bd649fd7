//! Builds the tests of a workspace, and runs each in its own process.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// The variable with which the test harness selects a tier (`tests/src/tier/`).
pub(crate) const TIER: &str = "DBFS_TIER";
/// Most slow tests wait for timers or other processes.
const TESTS_PER_CORE: usize = 3;

pub(crate) struct Test {
    /// The name of the test target.
    pub(crate) binary: String,
    pub(crate) name: String,
    pub(crate) is_first_tier: bool,
    /// Whether it is marked `#[ignore]`, and so belongs to no tier.
    pub(crate) is_ignored: bool,
    program: PathBuf,
    package: PathBuf,
}

/// A line of `cargo --message-format json` that reports an executable.
#[derive(Deserialize)]
struct Artifact {
    executable: PathBuf,
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl Test {
    /// The command that runs this test alone, with the seeds and checks of its tier.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["--include-ignored", "--exact", &self.name]).stdin(Stdio::null());
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        command.env(TIER, if self.is_first_tier { "first" } else { "second" });
        command
    }
}

/// Builds the tests of `cargo test --workspace` with the command `cargo`, and lists those of all tiers.
pub(crate) fn build(mut cargo: Command) -> Result<Vec<Test>> {
    cargo.args(["test", "--workspace", "--locked", "--no-run", "--message-format", "json-render-diagnostics"]);
    let output = cargo.stderr(Stdio::inherit()).output().context("run cargo")?;
    ensure!(output.status.success(), "the build failed");
    let messages = String::from_utf8_lossy(&output.stdout);
    let artifacts = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let mut tests = Vec::new();
    for artifact in artifacts.filter(|artifact| artifact.profile.test) {
        let program = &artifact.executable;
        let (first, ignored) = (list(program, "first", &[])?, list(program, "all", &["--ignored"])?);
        tests.extend(list(program, "all", &[])?.into_iter().map(|name| Test {
            binary: artifact.target.name.clone(),
            is_first_tier: first.contains(&name) && !ignored.contains(&name),
            is_ignored: ignored.contains(&name),
            name,
            program: program.clone(),
            package: artifact.manifest_path.with_file_name(""),
        }));
    }
    Ok(tests)
}

fn list(program: &Path, tier: &str, options: &[&str]) -> Result<Vec<String>> {
    let output = Command::new(program).arg("--list").args(options).env(TIER, tier).output();
    let output = output.with_context(|| format!("run {}", program.display()))?;
    ensure!(output.status.success(), "{}: {}", program.display(), String::from_utf8_lossy(&output.stderr));
    let listing = String::from_utf8_lossy(&output.stdout);
    Ok(listing.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Calls `run` for several items at once, and returns the results in the order of the items.
pub(crate) fn in_parallel<T: Sync, R: Send>(items: &[T], run: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let work = || {
        let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        indexes.map_while(|index| Some((index, run(items.get(index)?)))).collect::<Vec<_>>()
    };
    let count = TESTS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from);
    let mut results: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        joined.flat_map(|results| results.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    });
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_results_keep_the_order_of_their_items() {
        let items: Vec<u32> = (0..500).collect();
        assert_eq!(in_parallel(&items, |item| *item), items);
    }
}
