//! Skips tests of the second tier whose prerequisites this machine lacks. The first tier skips nothing.

use std::io::Write;

use crate::tier::is_first_tier;

/// The complete list of prerequisites that CI cannot provide. Any other missing prerequisite fails a test in CI.
#[derive(Clone, Copy, Debug)]
pub enum Unavailable {
    /// Grafana, and a person who looks at its dashboards.
    Grafana,
    /// A container registry with the base images of the Dockerfile.
    ContainerRegistry,
    /// systemd as the init process.
    RunningSystemd,
    /// A second build, with the feature `otlp`.
    OtlpBuild,
    /// A person who runs the commands that the documentation marks as manual.
    Operator,
}

/// Reports that a test, or a part of it, is skipped. `reason` says what to install or run. The message bypasses output
/// capture, so it is visible even if the test passes.
///
/// # Panics
/// The test is in the first tier, or `CI=true` is set. In CI, `.ci/run` must install the prerequisite.
#[track_caller]
pub fn skip(reason: &str) {
    let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
    assert!(!is_ci, "a prerequisite is missing, and CI=true forbids skipping the test: {reason}");
    report(reason);
}

/// Like [`skip`], but also permitted in CI.
#[track_caller]
pub fn skip_unavailable(missing: Unavailable, reason: &str) {
    report(&format!("{reason} [{missing:?}]"));
}

#[track_caller]
fn report(reason: &str) {
    assert!(!is_first_tier(), "a test with a prerequisite belongs in the second tier of tests/tiers.txt: {reason}");
    let _ = std::io::stderr().write_all(format!("\nSKIPPED: {reason}\n").as_bytes());
}
