//! `cargo xtask soak` runs what takes too long for `cargo test`: the tests that are marked `#[ignore = "soak"]`, the
//! randomized tests with many seeds, the tests of the planted bugs, and a scenario on real kubelets.

mod bugs;
mod kubernetes;
mod progress;

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use self::progress::Progress;
use crate::test_runner::TIER;
use crate::tools::{cargo, search_path};

const SECONDS_DEFAULT: u64 = 600;
/// The distance between the seeds of two rounds. It is large because each round of fuzzing uses many consecutive seeds.
const SEED_STEP: u64 = 1 << 32;
/// The commit of the release that `upgrade` and `kubernetes` start from. `tests/kubernetes/run` reads it here.
const PREVIOUS_RELEASE: &str = "d6c9e009";
/// The environment variable that holds the path of that release's binary.
const PREVIOUS: &str = "DBFS_PREVIOUS";

struct Run {
    name: &'static str,
    work: Work,
}

enum Work {
    Tests(Tests),
    Bugs,
    Kubernetes,
}

struct Tests {
    /// The arguments of `cargo test --workspace` that select the test binaries.
    targets: &'static str,
    /// The arguments of the test binaries.
    arguments: &'static str,
    environment: &'static [(&'static str, &'static str)],
    /// Whether the run repeats with new seeds until its time is up.
    repeats: bool,
}

const RUNS: [Run; 19] = [
    // The next six runs have the tests that this run skips, except for those that write fixtures.
    Run::once(
        "long",
        "--bin dbfs --test model --test real",
        "--ignored --skip workers_claim_ --skip rolling_upgrade --skip a_plan_of_ --skip every_cut_of_ \
         --skip two_sites:: --skip write_the_data_of_this_release",
    ),
    // Its transactions follow each other, so it would wait for the processor at every step beside the tests of `long`.
    Run::once("workers", "--test real", "--ignored --nocapture workers_claim_"),
    Run::once("upgrade", "--test real", "--ignored rolling_upgrade"),
    Run::once("torture", "--test real", "--include-ignored --nocapture a_plan_of_"),
    Run::once("cuts", "--test real", "--ignored --nocapture every_cut_of_"),
    Run::once("sites", "--test real", "--ignored --nocapture two_sites::drill"),
    Run::once("delays", "--test real", "--ignored --nocapture two_sites::delays"),
    Run::once("simulation", "--test simulation", "--ignored --nocapture new_seeds_"),
    Run::repeated("fuzz", "--lib", "fuzz::", &[("DBFS_FUZZ_SECONDS", "10")]),
    Run::repeated("properties", "--lib", "", &[]),
    Run::repeated("interfaces", "--test real", "--include-ignored interfaces_agree import::", &[]),
    Run::repeated(
        "mounts",
        "--test real",
        "mount::model mount::two_mounts mount::accepted_writes kernel::records",
        &[],
    ),
    Run::repeated("logs", "--test whole_group", "replay::random_log replay::feed", &[]),
    Run::repeated(
        "kv",
        "--test real",
        "--include-ignored kv::linearizable kv::revival kv::operations kv::redis::differential",
        &[("DBFS_KV_ROUNDS", "5")],
    ),
    Run::repeated("every-damage", "--test real", "--include-ignored damage_to_any_file", &[("DBFS_EVERY_DAMAGE", "1")]),
    Run::repeated(
        "corruptions",
        "--test real",
        "--include-ignored all_damage_of_a_node",
        &[("DBFS_CORRUPTIONS", "10000")],
    ),
    Run::repeated(
        "replacements",
        "--test real",
        "--include-ignored machines_are_replaced",
        &[("DBFS_REPLACEMENTS", "34")],
    ),
    Run { name: "bugs", work: Work::Bugs },
    // This run is last, because it fails on a machine that cannot run kubelets.
    Run { name: "kubernetes", work: Work::Kubernetes },
];

/// Executes the named runs, or all runs, in sequence. Stops at the first failure.
pub(crate) fn run(root: &Path, mut arguments: impl Iterator<Item = String>) -> Result<()> {
    let (mut seconds, mut seed, mut selected) =
        (SECONDS_DEFAULT, RandomState::new().hash_one(0) % SEED_STEP, Vec::new());
    let mut for_release = false;
    while let Some(argument) = arguments.next() {
        let mut number = || arguments.next().and_then(|text| text.parse().ok()).with_context(usage);
        match (argument.as_str(), RUNS.iter().find(|run| run.name == argument)) {
            ("--seconds", _) => seconds = number()?,
            ("--seed", _) => seed = number()?,
            ("--for-release", _) => for_release = true,
            (_, Some(run)) => selected.push(run),
            (_, None) => bail!(usage()),
        }
    }
    if selected.is_empty() {
        selected.extend(&RUNS);
    }
    if for_release {
        return run_for_release(root, &selected, seconds, seed);
    }
    selected.into_iter().try_for_each(|run| run.execute(root, seconds, seed, false))
}

/// Executes the selected runs that have not passed on this commit, and lists the runs that the release still needs.
fn run_for_release(root: &Path, selected: &[&Run], seconds: u64, seed: u64) -> Result<()> {
    ensure!(seconds >= SECONDS_DEFAULT, "--for-release needs at least {SECONDS_DEFAULT} seconds for each run");
    let progress = Progress::open(root)?;
    for run in selected.iter().filter(|run| !progress.has_passed(run.name)) {
        run.execute(root, seconds, seed, true)?;
        progress.record_pass(run.name)?;
    }
    let remaining: Vec<_> = RUNS.iter().map(|run| run.name).filter(|name| !progress.has_passed(name)).collect();
    if remaining.is_empty() {
        println!("soak: all runs have passed on this commit");
    } else {
        println!("soak: remaining for this commit: {}", remaining.join(" "));
    }
    Ok(())
}

fn usage() -> String {
    format!(
        "usage: cargo xtask soak [--seconds N] [--seed N] [--for-release] [RUN...]\n  \
         --seconds      duration of each run (default {SECONDS_DEFAULT}); a round that has begun always finishes\n  \
         --seed         seed of the first round (default: random)\n  \
         --for-release  omit the runs that have passed on this commit, and fail if a tool is missing\n  \
         RUN            {} (default: all)",
        RUNS.map(|run| run.name).join(", ")
    )
}

/// The path of the binary of [`PREVIOUS_RELEASE`]. Builds it below `target/`, unless [`PREVIOUS`] names one.
fn previous_release(root: &Path) -> Result<PathBuf> {
    if let Some(program) = std::env::var_os(PREVIOUS) {
        return Ok(std::path::absolute(program)?);
    }
    let sources = root.join("target/releases").join(PREVIOUS_RELEASE);
    std::fs::create_dir_all(&sources).with_context(|| format!("create {}", sources.display()))?;
    let run = |step: &mut Command| -> Result<()> {
        ensure!(step.status().with_context(|| format!("run {step:?}"))?.success(), "{step:?} failed");
        Ok(())
    };
    println!("soak: building {PREVIOUS_RELEASE}; set {PREVIOUS} to use an existing binary");
    let archive = sources.join("sources.tar");
    run(Command::new("git").current_dir(root).args(["archive", PREVIOUS_RELEASE, "--output"]).arg(&archive))?;
    run(Command::new("tar").current_dir(&sources).arg("-xf").arg(&archive))?;
    // Cargo also reads the configuration of the folders above the copy, and refuses one that conflicts with it.
    let configuration = sources.join(".cargo");
    std::fs::remove_dir_all(&configuration).with_context(|| format!("remove {}", configuration.display()))?;
    run(cargo(&sources).args(["build", "--locked", "--target-dir", "target"]))?;
    Ok(sources.join("target/debug/dbfs"))
}

impl Run {
    const fn once(name: &'static str, targets: &'static str, arguments: &'static str) -> Self {
        Self { name, work: Work::Tests(Tests { targets, arguments, environment: &[], repeats: false }) }
    }

    const fn repeated(
        name: &'static str,
        targets: &'static str,
        arguments: &'static str,
        environment: &'static [(&'static str, &'static str)],
    ) -> Self {
        Self { name, work: Work::Tests(Tests { targets, arguments, environment, repeats: true }) }
    }

    fn execute(&self, root: &Path, seconds: u64, seed: u64, is_for_release: bool) -> Result<()> {
        // As in CI, a test of a release fails if its tools are missing.
        let environment: &[_] = if is_for_release { &[("CI", "true")] } else { &[] };
        match &self.work {
            Work::Tests(tests) => tests.execute(self.name, root, seconds, seed, environment),
            Work::Bugs => bugs::execute(root, is_for_release),
            Work::Kubernetes => {
                let mut scenario = Command::new(root.join("tests/kubernetes/run"));
                scenario.env(PREVIOUS, previous_release(root)?);
                kubernetes::execute(root, cargo(root), scenario)
            }
        }
    }
}

impl Tests {
    fn cargo_test(&self, root: &Path) -> Command {
        let mut command = cargo(root);
        command.args(["test", "--workspace", "--locked", "--no-fail-fast"]).args(self.targets.split(' '));
        command.arg("--").args(self.arguments.split_whitespace()).envs(self.environment.iter().copied());
        command.env(TIER, "all");
        command
    }

    #[allow(clippy::disallowed_methods, reason = "a soak run lasts for a span of real time")]
    fn execute(
        &self,
        name: &str,
        root: &Path,
        seconds: u64,
        mut seed: u64,
        environment: &[(&str, &str)],
    ) -> Result<()> {
        // Listing the tests builds them, so that the build does not count toward the duration.
        let listed = self.cargo_test(root).arg("--list").stderr(Stdio::inherit()).output().context("run cargo")?;
        ensure!(listed.status.success(), "the build failed");
        let tests = String::from_utf8_lossy(&listed.stdout).lines().filter(|line| line.ends_with(": test")).count();
        ensure!(tests > 0, "the run {name} selects no test");
        let previous = (name == "upgrade").then(|| previous_release(root)).transpose()?;
        let begun = Instant::now();
        loop {
            println!("soak: {name} with seed {seed} ({tests} tests)");
            let mut round = self.cargo_test(root);
            round.env("PATH", search_path(root)?).envs(environment.iter().copied());
            // A test in another run must not pass only because the caller has set the variable.
            round.env_remove(PREVIOUS).envs(previous.iter().map(|program| (PREVIOUS, program)));
            round.envs(["DBFS_SEED", "DBFS_FUZZ_SEED", "PROPTEST_RNG_SEED"].map(|name| (name, seed.to_string())));
            round.envs(["DBFS_TORTURE_SECONDS", "DBFS_SIMULATION_SECONDS"].map(|name| (name, seconds.to_string())));
            let status = round.status().context("run cargo")?;
            ensure!(status.success(), "failed; to repeat: cargo xtask soak --seconds {seconds} --seed {seed} {name}");
            if !self.repeats || begun.elapsed() >= Duration::from_secs(seconds) {
                return Ok(());
            }
            seed = seed.wrapping_add(SEED_STEP);
        }
    }
}
