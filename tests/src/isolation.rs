//! Runs a test in a process with its own network and `/run`, so that it does not affect the machine.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::budget::reserve;
use crate::skip::skip;
use crate::tier::is_first_tier;

/// Set in the isolated process.
const ISOLATED: &str = "DBFS_TEST_IS_ISOLATED";

/// The result of [`isolate`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// This is the isolated process: the test continues.
    Inside,
    /// The test has passed in an isolated process.
    Passed,
    /// This user cannot create namespaces, or a program is missing.
    Unavailable,
}

/// Runs the calling test again in new namespaces, if `programs` (separated by spaces) are installed. `processes` is the
/// number of servers that the isolated test starts, and counts against the caller's process limit.
///
/// # Panics
/// The isolated test fails or is in the first tier, or the caller is not on a test's thread.
pub fn isolate(programs: &str, processes: u32) -> Isolation {
    assert!(!is_first_tier(), "a test that needs root belongs in the second tier of tests/tiers.txt");
    if std::env::var_os(ISOLATED).is_some() {
        return Isolation::Inside;
    }
    let isolated = |script: &str| {
        let mut command = Command::new("unshare");
        let script = format!("PATH=$PATH:/usr/sbin:/sbin; ip link set lo up; mount -t tmpfs run /run; {script}");
        command.args(["--net", "--mount", "sh", "-ec", &script]).env(ISOLATED, "1");
        command
    };
    if !isolated(&format!("hash {programs}")).output().is_ok_and(|probed| probed.status.success()) {
        return Isolation::Unavailable;
    }
    let _reservation = reserve(processes);
    // The test harness names each thread after its test.
    let test = std::thread::current().name().expect("the test thread has a name").to_owned();
    let mut again = isolated(r#"exec "$0" --exact --include-ignored --nocapture "$1" 2>&1"#);
    again.arg(std::env::current_exe().expect("this program has a path")).arg(&test).stdout(Stdio::piped());
    let mut child = again.spawn().expect("unshare starts");
    let mut has_passed = false;
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n').map_while(Result::ok) {
        has_passed |= line.starts_with(b"test result: ok. 1 passed");
        eprintln!("{}", String::from_utf8_lossy(&line));
    }
    assert!(child.wait().is_ok_and(|status| status.success()) && has_passed, "{test} has failed in its namespaces");
    Isolation::Passed
}

/// Like [`isolate`], and returns whether the caller must continue the test. Without a prerequisite, reports a skipped
/// test with `reason`.
#[track_caller]
pub fn enter_namespaces(programs: &str, processes: u32, reason: &str) -> bool {
    let isolation = isolate(programs, processes);
    if isolation == Isolation::Unavailable {
        skip(reason);
    }
    isolation == Isolation::Inside
}
