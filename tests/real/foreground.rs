//! `dbfs up` in the foreground, while its own binary is replaced and another `dbfs up` runs.

use std::path::Path;
use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Shape, dbfs_binary, interruptible, signal, until};

fn read_running(installation: &Installation) -> Option<serde_json::Value> {
    serde_json::from_slice(&std::fs::read(installation.data().join("running.json")).ok()?).ok()
}

/// The process id of `name`, from `running.json`.
fn pid(installation: &Installation, name: &str) -> Option<u32> {
    u32::try_from(read_running(installation)?["processes"][name]["pid"].as_u64()?).ok()
}

fn log_contains(log: &Path, text: &str) -> bool {
    std::fs::read_to_string(log).is_ok_and(|log| log.contains(text))
}

#[test]
fn foreground_up_survives_a_replaced_binary_and_a_second_up() {
    let mut installation = Installation::nothing_yet(&[]);
    let program = installation.scratch().join("dbfs");
    std::fs::copy(dbfs_binary(), &program).unwrap();
    let log = installation.scratch().join("up.log");
    let mut up = interruptible(&installation.up(&program, Shape::SMALLEST));
    up.stdout(Stdio::null()).stderr(std::fs::File::create(&log).unwrap());
    let mut foreground = Foreground(up.spawn().unwrap());
    until("the installation to be up", || read_running(&installation).filter(|it| it["supervisor"].is_object()));
    installation.adopt();

    // An upgrade replaces the binary. Running processes continue, and restarts still use the old binary.
    let other = installation.scratch().join("other");
    std::fs::write(&other, "another version").unwrap();
    common::disk::rename_durably(&other, &program).unwrap();
    let before = pid(&installation, "alpha-1").unwrap();
    signal(before, "KILL");
    until("the node to be started again", || pid(&installation, "alpha-1").filter(|now| *now != before));
    until("the notice about the replaced binary", || log_contains(&log, "the dbfs binary was replaced"));
    installation.leader_of("alpha");

    // A process that cannot start is retried after a pause, or when another `dbfs up` asks for it.
    let config = installation.data().join("alpha-1/config.yaml");
    let whole = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, "chunkserver: {colour: red}\n").unwrap();
    signal(pid(&installation, "alpha-1").unwrap(), "KILL");
    until("the report that the node keeps failing", || log_contains(&log, "keeps failing"));
    let data = installation.data();
    let up = ["up", "--data", data.to_str().unwrap()];
    let ran = installation.run(up);
    assert!(ran.code != 0 && ran.err.contains("cannot serve") && ran.err.contains("colour"), "{}", ran.err);
    std::fs::write(&config, whole).unwrap();
    let supernode = pid(&installation, "supernode-1").unwrap();
    let ran = installation.run(up).ok();
    assert!(ran.err.contains("starting the missing processes: alpha-1"), "{}", ran.err);
    assert!(ran.out.contains("is already running"), "{}", ran.out);
    assert_eq!(pid(&installation, "supernode-1"), Some(supernode));
    installation.leader_of("alpha");
    assert!(foreground.0.try_wait().unwrap().is_none(), "the first dbfs up keeps running");

    // On shutdown, `dbfs up` stops all processes that it started.
    let all = ["supernode-1", "alpha-1"].map(|name| pid(&installation, name).unwrap());
    signal(foreground.0.id(), "INT");
    until("dbfs up to exit", || foreground.0.try_wait().unwrap());
    for pid in all {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "process {pid} outlived dbfs up");
    }
}
