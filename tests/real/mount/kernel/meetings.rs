//! Real programs on several mounts share files (P2, P15). The simulation's model of the kernel must not be the only
//! witness of these cases.

use dbfs_tests::{Installation, Shape};

use super::{Mounted, run, start_with};

const MEETINGS: &str = include_str!("meetings.py");
const WORKERS: &str = include_str!("workers.py");

fn run_python(installation: &Installation, program: &str, arguments: &str) {
    std::fs::write(installation.scratch().join("program.py"), program).unwrap();
    println!("{}", run(installation, &format!("python3 program.py {arguments}")));
}

/// Runs the workers on three mounts, and pauses the first mount for `pause_seconds`.
fn run_workers(installation: &Installation, mounts: &[Mounted; 3], jobs: u32, pause_seconds: u32) {
    run_python(installation, WORKERS, &format!("{jobs} {} {pause_seconds}", mounts[0].process.0.id()));
}

#[test]
fn programs_on_several_mounts_agree_on_names_locks_and_logs() {
    let short_times =
        [("DBFS__SUPERNODE__TIMINGS__MOUNT_LEASE", "6s"), ("DBFS__SUPERNODE__TIMINGS__DELEGATION_TRUST", "1s")];
    let Some(installation) = start_with("", Shape::ONE_CLUSTER, 0, &short_times) else { return };
    let mounts = ["a", "b", "c"].map(|name| Mounted::new(&installation, name, &[]));
    run_python(&installation, MEETINGS, "");
    run_workers(&installation, &mounts, 12, 7);
}

#[test]
#[ignore = "soak"]
fn workers_claim_and_record_1000_jobs_while_a_mount_is_paused() {
    let Some(installation) = start_with("", Shape::ONE_CLUSTER, 0, &[]) else { return };
    let mounts = ["a", "b", "c"].map(|name| Mounted::new(&installation, name, &[]));
    run_workers(&installation, &mounts, 1000, 40);
}
