//! Transfers a file much larger than the memory limits. Checks how much memory each process uses, and which processes
//! receive the file's bytes.

use std::fs::File;
use std::process::{Child, Stdio};
use std::time::Duration;

use dbfs_tests::{Installation, Process, Shape, peak_memory_of, within, write_generated};

const SIZE: u64 = 3 << 28;
const MIB: u64 = 1 << 20;
const CLIENT_MEMORY_MAX: u64 = 200 * MIB;
const SERVER_MEMORY_MAX: u64 = 300 * MIB;
/// The limit on control plane traffic: plans, manifests and heartbeats. The bytes of the file must not pass through the
/// control plane.
const CONTROL_BYTES_MAX: f64 = 8.0 * MIB as f64;

/// Waits for a client and returns its peak memory.
fn wait_for_peak_memory(mut child: Child) -> u64 {
    let mut peak = 0;
    within(Duration::from_secs(300), "the transfer to end", || {
        peak = peak.max(peak_memory_of(child.id()));
        child.try_wait().unwrap().map(|status| assert!(status.success(), "{status}"))
    });
    peak
}

#[test]
#[ignore = "soak"]
fn memory_stays_flat_and_bytes_go_straight_to_their_nodes() {
    let installation = Installation::start(Shape::FULL);
    let source = installation.scratch().join("source");
    let digest = write_generated(&source, SIZE, 1);
    let before: Vec<f64> =
        installation.processes.iter().map(|process| control_plane_bytes(&installation, process)).collect();

    let upload = |arguments: &[&str], stdin: Stdio| {
        let mut command = installation.command();
        command.args(arguments).stdin(stdin).stdout(Stdio::null()).stderr(Stdio::inherit());
        wait_for_peak_memory(command.spawn().unwrap())
    };
    let from_path = upload(&["upload", "-q", source.to_str().unwrap(), "/admin/large"], Stdio::null());
    assert!(from_path < CLIENT_MEMORY_MAX, "uploading took {} MiB", from_path / MIB);
    let stdin = Stdio::from(File::open(&source).unwrap());
    let from_stdin = upload(&["upload", "-q", "-", "/admin/streamed"], stdin);
    assert!(from_stdin < CLIENT_MEMORY_MAX, "uploading from stdin took {} MiB", from_stdin / MIB);
    std::fs::remove_file(&source).unwrap();
    for path in ["/admin/large", "/admin/streamed"] {
        let entry = installation.run(["stat", "--json", path]).ok().json();
        assert_eq!(entry["digest"].as_str(), Some(digest.as_str()));
        let copy = installation.scratch().join("copy");
        let downloading = upload(&["download", "-q", path, copy.to_str().unwrap()], Stdio::null());
        assert!(downloading < CLIENT_MEMORY_MAX, "downloading took {} MiB", downloading / MIB);
        assert_eq!(dbfs_tests::digest_of(&copy), digest);
        std::fs::remove_file(&copy).unwrap();
    }

    for (process, before) in installation.processes.iter().zip(before) {
        let memory = process.peak_memory();
        assert!(memory < SERVER_MEMORY_MAX, "{} took {} MiB", process.name, memory / MIB);
        let through = control_plane_bytes(&installation, process) - before;
        assert!(through < CONTROL_BYTES_MAX, "{through} bytes passed the control plane of {}", process.name);
    }
    assert_bytes_forwarded_once(&installation);
    installation.wait_for_status("both transfers to be counted", |it| it["files"] == 2);
}

/// Bytes that a process has received and sent on the control plane.
fn control_plane_bytes(installation: &Installation, process: &Process) -> f64 {
    let metrics = ["dbfs_request_bytes_total", "dbfs_reply_bytes_total"];
    let both = metrics.map(|metric| installation.metric(&process.name, metric));
    both.iter().sum()
}

/// Nodes received every byte from a client once, and forwarded it once.
fn assert_bytes_forwarded_once(installation: &Installation) {
    let sent = 2.0 * SIZE as f64;
    let received = installation.metric_sum("dbfs_data_received_bytes_total");
    let forwarded = installation.metric_sum("dbfs_data_forwarded_bytes_total");
    assert!(forwarded >= sent && forwarded < sent * 1.1, "{forwarded} bytes forwarded of {sent}");
    assert!(received >= 2.0 * sent && received < 2.2 * sent, "{received} bytes received, expected 2 x {sent}");
    for path in ["/admin/large", "/admin/streamed"] {
        let placement = installation.run(["placement", "--json", path]).ok().json();
        for chunk in placement["chunks"].as_array().unwrap() {
            let copies: Vec<_> = chunk["copies"].as_array().unwrap().iter().map(|copy| &copy["node"]).collect();
            assert!(copies.len() == 2 && copies[0] != copies[1], "{chunk}");
        }
    }
}
