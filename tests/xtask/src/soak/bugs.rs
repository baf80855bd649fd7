//! The run `bugs`, which requires the tests to catch each [planted bug](crate::bugs).
//!
//! One build has all bugs, and the variable `PLANTED_BUG` turns one on. Each test that a patch names must fail with
//! that bug, and pass without any.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::bugs::{self, Bug};
use crate::test_runner::{self, Test};
use crate::tools::{cargo, search_path};
use crate::tree::Tree;

/// Limits the run to the bugs whose names begin with one of the words in this variable.
const SELECTION: &str = "DBFS_BUGS";
const TEST_TIME_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Passed,
    Failed,
    Skipped,
    Hung,
}

/// A run of one test, with one bug or with none.
struct Trial<'a> {
    test: &'a Test,
    bug: Option<&'a str>,
}

pub(super) fn execute(root: &Path, is_for_release: bool) -> Result<()> {
    let tree = Tree::read(root)?;
    let mut bugs = bugs::read(&tree)?;
    if let Ok(selection) = std::env::var(SELECTION) {
        ensure!(!is_for_release, "--for-release checks all bugs; unset {SELECTION}");
        bugs.retain(|bug| selection.split_whitespace().any(|prefix| bug.name.starts_with(prefix)));
    }
    ensure!(!bugs.is_empty(), "the run selects no bug");
    let directory = root.join("target/bugs");
    let mut build = cargo(&plant(&tree, &directory)?);
    // In a shared directory, the crates with bugs would replace those without.
    build.env("CARGO_TARGET_DIR", directory.join("build"));
    let tests = test_runner::build(build)?;

    let mut problems = Vec::new();
    let trials = plan(&bugs, &tests, &mut problems);
    let logs = directory.join("logs");
    std::fs::create_dir_all(&logs)?;
    println!("soak: bugs ({} bugs, {} runs of a test)", bugs.len(), trials.len());
    let check = |trial: &Trial| {
        trial.run(root, &logs).and_then(|outcome| trial.judge(outcome)).inspect_err(|error| println!("{error:#}"))
    };
    for (trial, mut result) in trials.iter().zip(test_runner::in_parallel(&trials, check)) {
        // A test that loads whole cores reserves them only among the tests of its own process.
        if result.is_err() && trial.bug.is_none() {
            println!("soak: running {} alone", trial.test.name);
            result = check(trial);
        }
        problems.extend(result.err().map(|error| format!("{error:#}")));
    }
    ensure!(problems.is_empty(), "the output of the tests is in {}\n{}", logs.display(), problems.join("\n"));
    println!("soak: all {} bugs were caught", bugs.len());
    Ok(())
}

/// Copies the sources with all patches into `directory`, and returns the folder of the copy. Git leaves unchanged files
/// alone, so a repeated run compiles only what has changed.
fn plant(tree: &Tree, directory: &Path) -> Result<PathBuf> {
    let sources = directory.join("sources");
    std::fs::create_dir_all(&sources)?;
    let git = |index: &str| {
        let mut git = Command::new("git");
        git.current_dir(&tree.root).env("GIT_INDEX_FILE", directory.join(index));
        git
    };
    let run = |git: &mut Command| -> Result<String> {
        let output = git.output().context("run git")?;
        ensure!(output.status.success(), "{git:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    };
    run(git("patched").args(["read-tree", "HEAD"]))?;
    run(git("patched").args(["add", "--all"]))?;
    // Cargo also reads the configuration of the folders above the copy.
    run(git("patched").args(["rm", "--cached", "-r", "--force", ".cargo"]))?;
    bugs::apply(tree, git("patched").args(["apply", "--cached"]))?;
    let patched = run(git("patched").arg("write-tree"))?;
    run(git("copied").arg("--work-tree").arg(&sources).args(["read-tree", "--reset", "-u", &patched]))?;
    Ok(sources)
}

/// Lists the trials for `bugs`, and adds the mistakes in their headers to `problems`.
fn plan<'a>(bugs: &[Bug<'a>], tests: &'a [Test], problems: &mut Vec<String>) -> Vec<Trial<'a>> {
    let (mut trials, mut controls) = (Vec::new(), BTreeMap::new());
    for bug in bugs {
        let mut is_in_first_tier = false;
        for name in &bug.tests {
            let suffix = format!("::{name}");
            let matching: Vec<_> =
                tests.iter().filter(|test| test.name == *name || test.name.ends_with(&suffix)).collect();
            let [test] = matching[..] else {
                problems.push(format!("{}: {} tests have the name {name}", bug.name, matching.len()));
                continue;
            };
            is_in_first_tier |= test.is_first_tier;
            trials.push(Trial { test, bug: Some(bug.name) });
            controls.insert((&test.binary, &test.name), Trial { test, bug: None });
        }
        if !is_in_first_tier && !bug.has_prerequisite {
            problems.push(format!("{}: no test is in the first tier, and the header has no `Needs:`", bug.name));
        }
    }
    trials.extend(controls.into_values());
    trials
}

impl Trial<'_> {
    #[allow(clippy::disallowed_methods, reason = "the limit for a test is a span of real time")]
    fn run(&self, root: &Path, logs: &Path) -> Result<Outcome> {
        let function = self.test.name.rsplit("::").next().unwrap_or_default();
        let path = logs.join(format!("{}.{function}.log", self.bug.unwrap_or("none")));
        let log = File::create(&path)?;
        let mut command = self.test.command();
        command.env("PLANTED_BUG", self.bug.unwrap_or_default()).env("PATH", search_path(root)?);
        // With `CI`, a missing program would fail the test, which would count as a catch.
        command.env_remove("CI").env("PROPTEST_RNG_SEED", "1").env("PROPTEST_MAX_SHRINK_ITERS", "0");
        command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
        let (mut child, begun) = (command.stdout(log.try_clone()?).stderr(log).spawn()?, Instant::now());
        while begun.elapsed() < TEST_TIME_MAX {
            match child.try_wait()? {
                None => std::thread::sleep(Duration::from_millis(50)),
                Some(status) if !status.success() => return Ok(Outcome::Failed),
                Some(_) => {
                    let is_skipped = String::from_utf8_lossy(&std::fs::read(&path)?).contains("SKIPPED:");
                    return Ok(if is_skipped { Outcome::Skipped } else { Outcome::Passed });
                }
            }
        }
        child.kill()?;
        child.wait()?;
        Ok(Outcome::Hung)
    }

    fn judge(&self, outcome: Outcome) -> Result<()> {
        let (bug, test) = (self.bug.unwrap_or("without a bug"), &self.test.name);
        match (self.bug, outcome) {
            (Some(_), Outcome::Failed) | (None, Outcome::Passed | Outcome::Skipped) => Ok(()),
            (None, Outcome::Failed) => bail!("{bug}: {test} fails"),
            (Some(_), Outcome::Passed) => bail!("{bug}: {test} passes"),
            (Some(_), Outcome::Skipped) => bail!("{bug}: {test} is skipped; run .ci/run and this run as root"),
            (_, Outcome::Hung) => bail!("{bug}: {test} does not end"),
        }
    }
}
