//! Runs before `main` in every test binary that links this crate, to select a [tier](crate::tier) and to run more tests
//! at once than there are cores.
//!
//! Most slow tests wait for timers, disks or other processes, but the test harness starts only one per core. Cargo's
//! configuration can only set a fixed number, which would slow down a large machine. `--test-threads` and
//! `RUST_TEST_THREADS` take precedence, and `budget.rs` limits the servers that the tests start.

#![allow(unsafe_code, reason = "the test harness has no hook that runs before it reads its options")]

const VARIABLE: &str = "RUST_TEST_THREADS";
const THREADS_PER_CORE: usize = 4;
/// The tests of a binary share its open files and ports, so only a machine with more cores than this runs more tests.
const THREADS_MAX: usize = 16;

// SAFETY: the C runtime calls each function in this section before `main`. This one needs nothing that `main` sets up.
#[unsafe(link_section = ".init_array")]
#[used]
static BEFORE_MAIN: extern "C" fn() = before_main;

#[allow(clippy::disallowed_methods, reason = "nothing has read the environment yet, and `main` has not started")]
extern "C" fn before_main() {
    if std::env::var_os(VARIABLE).is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        // SAFETY: the process has only one thread before `main`.
        unsafe { std::env::set_var(VARIABLE, threads_for(cores).to_string()) };
    }
    if let Err(error) = crate::tier::restart_with_selection() {
        eprintln!("error: {error}");
        std::process::exit(2);
    }
}

fn threads_for(cores: usize) -> usize {
    (THREADS_PER_CORE * cores).min(THREADS_MAX).max(cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_machines_overlap_tests_and_large_ones_use_every_core() {
        assert_eq!([1, 2, 8, 64].map(threads_for), [4, 8, 16, 64]);
        assert!(std::env::var_os(VARIABLE).is_some(), "the default was not set before `main`");
    }
}
