//! All processes are killed at once. Acknowledged data survives, in whatever order they restart.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use dbfs_tests::{Caller, Installation, Process, Shape, digest_of, own_ports, signal, until, write_generated};

use crate::paused_upload::{PausedUpload, SOURCE_BYTES};
use crate::settings::SMALL_CHUNKS;

#[test]
fn acknowledged_files_survive_a_crash_of_all_processes() {
    let mut installation = Installation::start_with(Shape::FULL, SMALL_CHUNKS);
    let big = installation.scratch().join("big");
    write_generated(&big, SOURCE_BYTES, 99);
    let mut digests = Vec::new();
    for round in 0..4_u64 {
        for file in 0..5_u64 {
            let name = format!("round {round}/file {file}");
            let bytes = (file * 3_000_001) >> (2 * file);
            let digest = installation.upload(&format!("/admin/kept/{name}"), bytes, round * 10 + file);
            digests.push((name, digest));
        }
        // An upload that was in flight must not reappear as half a file.
        let unfinished = format!("/admin/unfinished {round}");
        let mut upload = PausedUpload::begin(&installation, big.to_str().unwrap(), &unfinished);
        installation.kill_all();
        upload.child.kill().unwrap();
        upload.child.wait().unwrap();
        start_in_order(&mut installation, round);
        let copy = installation.scratch().join(format!("copy-{round}"));
        installation.run(["download", "-r", "/admin/kept", copy.to_str().unwrap()]).ok();
        for (name, digest) in &digests {
            assert_eq!(&digest_of(&copy.join(name)), digest, "{name} after round {round}");
        }
        assert_eq!(installation.run(["stat", &unfinished]).code, 3);
    }
}

/// Restarts all processes on new addresses, which only the configuration files contain. The membership records, the
/// names group's rows and the client's profile still have the old ones.
#[test]
#[ignore = "soak"]
fn an_installation_moves_to_other_addresses_all_at_once() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let digest = installation.upload("/admin/kept", 3 << 20, 3);
    installation.kill_all();
    let data = installation.data();
    move_to_own_ports(&data);
    installation.processes.clear();
    installation.run(["up", "--detach", "--data", data.to_str().unwrap()]).ok();
    installation.adopt();
    installation.wait_until_healthy();
    installation.assert_download("/admin/kept", &digest);
    installation.run(["upload", &installation.source(), "/admin/new"]).ok();
}

/// Moves the stopped installation in the directory `data` to ports that no other test uses.
pub(crate) fn move_to_own_ports(data: &Path) {
    let plan = data.join("installation.json");
    let text = std::fs::read_to_string(&plan).unwrap();
    let ports: BTreeSet<u16> = text.split("127.0.0.1:").skip(1).map(leading_number).collect();
    let first = own_ports(ports.len() as u32);
    let moved: BTreeMap<u16, u16> = ports.into_iter().zip(first..).collect();
    let configs = std::fs::read_dir(data).unwrap().map(|entry| entry.unwrap().path().join("config.yaml"));
    for path in configs.chain([plan, data.join("installation.copy.json")]).filter(|path| path.exists()) {
        std::fs::write(&path, replace_ports(&std::fs::read_to_string(&path).unwrap(), &moved)).unwrap();
    }
}

/// Works in one pass, because the old and the new ports may overlap.
fn replace_ports(text: &str, moved: &BTreeMap<u16, u16>) -> String {
    let mut parts: Vec<String> = text.split("127.0.0.1:").map(str::to_owned).collect();
    for part in &mut parts[1..] {
        if let Some((old, new)) = moved.get_key_value(&leading_number(part)) {
            part.replace_range(..old.to_string().len(), &new.to_string());
        }
    }
    parts.join("127.0.0.1:")
}

#[test]
fn each_port_is_replaced_once() {
    let replaced = replace_ports("[127.0.0.1:1, 127.0.0.1:2, 127.0.0.1:10]", &[(1, 2), (2, 3)].into());
    assert_eq!(replaced, "[127.0.0.1:2, 127.0.0.1:3, 127.0.0.1:10]");
}

/// Every process is restarted in turn under client load, as for an upgrade. No command fails.
#[test]
fn a_rolling_restart_fails_no_command() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let caller = installation.caller();
    let scratch = installation.scratch().to_owned();
    let load = |is_over: &AtomicBool| run_load(&caller, &scratch, is_over);
    let rounds = under_load(load, || {
        for name in installation.names("") {
            installation.terminate(&name);
            installation.restart(&name, &[]);
            installation.wait_until_healthy();
        }
    });
    assert!(rounds > 0);
}

/// Uploads, downloads and deletes a file until `is_over`, and returns the number of rounds. Every command must succeed.
/// Concurrent calls need separate `scratch` directories.
pub(crate) fn run_load(caller: &Caller, scratch: &Path, is_over: &AtomicBool) -> u32 {
    let file = |name: &str| scratch.join(name).to_str().unwrap().to_owned();
    let (source, back) = (file("source"), file("back"));
    let digest = write_generated(source.as_ref(), 5 << 20, 4);
    let mut rounds = 0;
    while !is_over.load(Ordering::Relaxed) {
        let path = format!("/admin/during/{}/{rounds}", scratch.file_name().unwrap().display());
        caller.run(["upload", &source, &path]).ok();
        caller.run(["download", &path, &back]).ok();
        assert_eq!(digest_of(back.as_ref()), digest, "{path}");
        std::fs::remove_file(&back).unwrap();
        caller.run(["delete", &path]).ok();
        rounds += 1;
    }
    rounds
}

/// Runs `work` while another thread runs `load`, which must return once its flag is set. Returns the result of `load`.
pub(crate) fn under_load<T: Send>(load: impl FnOnce(&AtomicBool) -> T + Send, work: impl FnOnce()) -> T {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| load(&is_over));
        let ending = StopOnDrop(&is_over);
        work();
        drop(ending);
        load.join().unwrap()
    })
}

/// Uploads `source` to `/admin/during/0`, `/admin/during/1` and so on while `work` runs. Returns the number of files.
pub(crate) fn upload_during(caller: &Caller, source: &str, work: impl FnOnce()) -> usize {
    let upload = |is_over: &AtomicBool| {
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            caller.run(["upload", source, &format!("/admin/during/{count}")]).ok();
            count += 1;
        }
        count
    };
    under_load(upload, work)
}

/// Dropping this guard stops the load, even if the test fails.
pub(crate) struct StopOnDrop<'a>(pub(crate) &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn leading_number(text: &str) -> u16 {
    let digits: String = text.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap()
}

/// The restart orders: supernodes first, chunkservers first, reversed, or odd positions before even ones.
fn start_in_order(installation: &mut Installation, round: u64) {
    let mut names = installation.names("");
    match round {
        0 => {}
        1 => names.rotate_left(3),
        2 => names.reverse(),
        _ => names.sort_by_key(|name| name.bytes().map(u32::from).sum::<u32>() % 2),
    }
    for name in names {
        installation.restart(&name, &[]);
    }
    installation.wait_until_healthy();
}

#[test]
fn up_restarts_an_existing_installation_and_down_stops_it() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let digest = installation.upload("/admin/kept", 70_000, 3);
    let data = installation.data();
    assert_private_permissions(&data);
    let data = data.to_str().unwrap();
    installation.run(["down", "--data", data]).ok();
    until("all processes to exit", || installation.processes.iter().all(|process| !process.is_running()));
    assert_eq!(installation.run(["stat", "/admin/kept"]).code, 5);
    let up = installation.run(["up", "--detach", "--data", data]);
    installation.processes.clear();
    installation.adopt();
    up.ok();
    let entry = installation.run(["stat", "--json", "/admin/kept"]).ok().json();
    assert_eq!(entry["digest"].as_str(), Some(digest.as_str()));
    a_hangup_reloads_certificates(&installation);
    check_up_restarts_dead_processes(&mut installation);
    without_a_majority_commands_end_soon(&mut installation);
}

fn a_hangup_reloads_certificates(installation: &Installation) {
    for process in &installation.processes {
        signal(process.pid.unwrap(), "HUP");
    }
    for name in installation.names("") {
        until("the certificates to be reloaded", || installation.log_of(&name).contains("identity reloaded"));
    }
    assert!(installation.processes.iter().all(Process::is_running));
}

/// `status` shows a dead process. `dbfs up` restarts it, even if `running.json` is damaged. A process that cannot
/// start does not stop the others.
fn check_up_restarts_dead_processes(installation: &mut Installation) {
    let data = installation.data();
    let up = ["up", "--detach", "--data", data.to_str().unwrap()];
    installation.process("supernode-3").kill();
    // A broken link can degrade the health before the member counts as silent.
    let status = until("status to report the dead supernode", || {
        let status = installation.status()?;
        let members = status["names"]["members"].as_array()?;
        let dead = members.iter().find(|member| member["name"] == "supernode-3")?;
        (dead["replication"] == "silent" && status["health"] == "degraded").then_some(status)
    });
    assert!(status["problems"].to_string().contains("supernode-3"), "{status}");

    let config = data.join("alpha-2/config.yaml");
    let whole = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, "chunkserver: {colour: red}\n").unwrap();
    installation.process("alpha-2").kill();
    std::fs::write(data.join("running.json"), "{").unwrap();
    let ran = installation.run(up).ok();
    assert!(ran.err.contains("alpha-2") && ran.err.contains("colour"), "{}", ran.err);
    std::fs::write(&config, whole).unwrap();
    let others = |process: &&Process| !matches!(process.name.as_str(), "alpha-2" | "supernode-3");
    assert!(installation.processes.iter().filter(others).all(Process::is_running));
    installation.run(up).ok();
    installation.processes.clear();
    installation.adopt();
    installation.wait_until_healthy();
    assert!(installation.run(up).ok().out.contains("is already running"));
}

fn without_a_majority_commands_end_soon(installation: &mut Installation) {
    installation.process("supernode-2").kill();
    installation.process("supernode-3").kill();
    // The tests in `proto::control::follow` use a paused clock to check how long a client retries.
    let list_is_unavailable = || {
        let ran = installation.run(["list", "/admin"]);
        assert_eq!(ran.code, 5, "{ran:?}");
    };
    list_is_unavailable();
    let status = installation.wait_for_status("the loss of quorum", |status| status["health"] == "unavailable");
    assert!(status["names"]["leader"].is_null(), "{status}");
    list_is_unavailable();
    // Only the quorum probe fails: the process is alive and serving, so a restart would not help.
    let probe = |path| installation.probe("supernode-1", path);
    assert_eq!((probe("/livez"), probe("/readyz"), probe("/quorumz")), (200, 200, 503));
    assert_eq!(installation.probe("alpha-1", "/quorumz"), 200);
}

/// Checks that other Unix users cannot enter a server's data directories, and that certificates are the only files they
/// can read outside those directories.
fn assert_private_permissions(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let metadata = entry.metadata().unwrap();
        let is_open = metadata.permissions().mode() & 0o077 != 0;
        let is_public = entry.path().extension().is_some_and(|extension| extension == "pem");
        if metadata.is_dir() && is_open {
            assert_private_permissions(&entry.path());
        } else if metadata.is_file() {
            assert!(!is_open || is_public, "{}", entry.path().display());
        }
    }
}
