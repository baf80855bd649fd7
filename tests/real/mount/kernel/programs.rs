//! Test suites for file systems, and everyday programs.

use dbfs_tests::Ran;

use super::{Mounted, run, shell, start};

const PROGRAMS: &str = "fsx fio git tar rsync make cc sqlite3 setfattr";

/// Runs the programs, and verifies their results in a new mount, which has nothing cached.
fn run_programs(flags: &[&str], scale: u32) {
    let Some(installation) = start(PROGRAMS) else { return };
    let seed = dbfs_tests::seed(1);
    for stage in ["work", "verify"] {
        let mount = Mounted::new(&installation, "mnt", flags);
        run(&installation, &format!("scale={scale} seed={seed}\n{}\n{stage}", include_str!("programs.sh")));
        mount.unmount(&installation);
    }
}

#[test]
fn programs_work_in_a_shared_mount() {
    run_programs(&[], 1);
}

#[test]
fn programs_work_in_an_exclusive_mount() {
    run_programs(&["--exclusive"], 1);
}

#[test]
#[ignore = "soak"]
fn programs_work_at_length_in_a_shared_mount() {
    run_programs(&["--memory", "4MiB"], 5);
}

#[test]
#[ignore = "soak"]
fn programs_work_at_length_in_an_exclusive_mount() {
    run_programs(&["--exclusive", "--memory", "4MiB"], 10);
}

#[test]
#[ignore = "soak"]
fn programs_work_at_length_in_a_write_back_mount() {
    run_programs(&["--write-back", "--memory", "4MiB"], 10);
}

#[test]
#[ignore = "soak"]
fn programs_work_without_delegations() {
    run_programs(&["--no-delegations"], 1);
}

/// The prefixes of the tests that may fail.
const EXPECTED_FAILURES: [&str; 3] = [
    // The link count of a directory is always 1.
    "rename::updates_link_parent",
    // For `O_RDONLY | O_TRUNC`, the kernel has the mount truncate a file before it checks whether the file is running.
    "open::etxtbsy",
    // Holes count against the quota. It refuses this one, which keeps the test short.
    "open::interact_2gb",
];

const CONFIGURATION: &str = r#"
[features]
posix_fallocate = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.01
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
"#;

fn run_pjdfstest(flags: &[&str]) {
    let Some(installation) = start("pjdfstest") else { return };
    std::fs::write(installation.scratch().join("pjdfstest.toml"), CONFIGURATION).unwrap();
    installation.run(["bucket", "set", "admin", "--quota", "500MiB"]).ok();
    // The quota must refuse the huge files of the suite even if its answer is slow, which a long timeout allows.
    let mount = Mounted::new(&installation, "mnt", &[flags, &["--allow-other", "--outage-timeout", "600s"]].concat());
    let script = r#"NO_COLOR=1 pjdfstest --configuration-file pjdfstest.toml --path "$PWD/mnt""#;
    let ran = Ran::of(&mut shell(&installation, script));
    let with_result = |result| ran.out.lines().filter_map(move |line| line.strip_suffix(result)).map(str::trim);
    let is_expected = |test: &str| EXPECTED_FAILURES.iter().any(|prefix| test.starts_with(prefix));
    let unexpected: Vec<_> = with_result(" FAILED").filter(|test| !is_expected(test)).collect();
    assert!(unexpected.is_empty() && ran.out.contains("Summary"), "{}\n{}\n{unexpected:#?}", ran.out, ran.err);
    assert!(with_result(" ok").count() > 330, "{}", ran.out);
    println!("pjdfstest {flags:?}: {}", ran.out.lines().find(|line| line.contains("Summary")).unwrap());
    mount.unmount(&installation);
}

#[test]
fn pjdfstest_passes_in_an_exclusive_mount() {
    run_pjdfstest(&["--exclusive"]);
}

#[test]
#[ignore = "soak"]
fn pjdfstest_passes_in_a_shared_mount() {
    run_pjdfstest(&[]);
}

#[test]
#[ignore = "soak"]
fn pjdfstest_passes_in_a_write_back_mount() {
    run_pjdfstest(&["--write-back"]);
}
