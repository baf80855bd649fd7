//! Kills a process right before and right after every lifecycle state transition that this build implements.
//!
//! A test arms the fail point in all processes of one role, so that the leader dies there, and perhaps the next leader
//! too. The harness restarts dead processes without the fail point. Commands may be slow, but their results must be
//! correct: either the whole file is visible or nothing is, and no retry creates a second version.

use std::io::Write;
use std::os::unix::fs::FileExt;
use std::process::Stdio;

use crate::paused_upload::{PausedUpload, SOURCE_BYTES};
use crate::settings::{CHUNK, SMALL_CHUNKS};
use common::fail::VARIABLE;
use dbfs_tests::{Installation, Role, Shape, until};

/// Short deadlines, so that trash expires and chunks are dropped during a test.
pub(crate) const RECLAIM_SOON: &[(&str, &str)] = &[
    ("DBFS__SUPERNODE__TIMINGS__TRASH_KEEP", "500ms"),
    ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "2s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "500ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "2s"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "200ms"),
];

/// The cluster abandons a silent upload during a test.
const ABANDON_SOON: &[(&str, &str)] =
    &[("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "5s"), ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "5s")];

/// The supernodes abort an idle session during a test.
const ABORT_SOON: &[(&str, &str)] = &[
    ("DBFS__SUPERNODE__TIMINGS__UPLOAD_TICKET_LIFETIME", "5s"),
    ("DBFS__SUPERNODE__TIMINGS__SESSION_IDLE_MAX", "5s"),
    ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms"),
];

/// Short deadlines, so that nodes become suspect and dead during a test, but not during a restart.
const NOTICE_SOON: &[(&str, &str)] =
    &[("DBFS__CHUNKSERVER__TIMINGS__SUSPECT_AFTER", "3s"), ("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "6s")];

/// Restarts every process of `role`, with the additional variables in `environment`.
pub(crate) fn restart_all(installation: &mut Installation, role: Role, environment: &[(&str, &str)]) {
    let has_role = |process: &&dbfs_tests::Process| process.role == role;
    let names: Vec<String> =
        installation.processes.iter().filter(has_role).map(|process| process.name.clone()).collect();
    for name in names {
        installation.restart(&name, environment);
    }
}

struct CrashFixture {
    installation: Installation,
    digest: String,
    round: u32,
    /// The role whose processes may still be armed.
    armed: Option<Role>,
}

impl CrashFixture {
    fn start(deadlines: &[(&str, &str)]) -> Self {
        Self::with_installation(Installation::start_with(Shape::ONE_CLUSTER, deadlines))
    }

    /// Like [`CrashFixture::start`], but with a single supernode, for tests of chunkserver fail points.
    fn with_one_supernode(deadlines: &[(&str, &str)]) -> Self {
        Self::with_installation(Installation::with_one_supernode(Shape::ONE_CLUSTER, deadlines))
    }

    fn with_installation(installation: Installation) -> Self {
        let digest = installation.generate(300_000, 7);
        Self { installation, digest, round: 0, armed: None }
    }

    /// Restarts every process of `role` with `point` armed, and disarms the other role.
    fn arm(&mut self, role: Role, point: &str) {
        if let Some(other) = self.armed.replace(role).filter(|armed| *armed != role) {
            restart_all(&mut self.installation, other, &[]);
        }
        restart_all(&mut self.installation, role, &[(VARIABLE, point)]);
        // Work left over from an earlier round may hit the fail point first. The next `run` restarts the dead process.
        until("the installation to be healthy, or a process to die", || {
            self.installation.processes.iter_mut().any(dbfs_tests::Process::has_exited)
                || self.installation.status().is_some_and(|status| status["health"] == "healthy")
        });
        self.round += 1;
    }

    /// Runs a command and restarts any processes that exit meanwhile. Returns how many were restarted.
    fn run(&mut self, arguments: &[&str], codes: &[i32]) -> usize {
        let (ran, ended) = self.installation.run_supervised(arguments);
        assert!(codes.contains(&ran.code), "{arguments:?} ended with {}: {}", ran.code, ran.err);
        ended
    }

    fn upload(&mut self, path: &str) -> usize {
        self.run(&["upload", &self.installation.source(), path], &[0])
    }

    fn check(&self, path: &str) {
        self.installation.assert_download(path, &self.digest);
    }

    /// Waits until a process has died at the fail point, and restarts it.
    fn wait_for_fail_point(&mut self, point: &str, mut ended: usize) {
        until(&format!("a process to reach {point}"), || {
            ended += self.installation.start_missing();
            ended > 0
        });
        self.restart_until_healthy();
    }

    /// Kills a node that does not lead, and returns its name.
    fn kill_follower(&mut self) -> String {
        let silent = self.installation.follower_of("alpha");
        self.installation.process(&silent).kill();
        silent
    }

    /// Waits until a process other than `silent` has died.
    fn wait_for_other_crash(&mut self, silent: &str, point: &str) {
        until(&format!("a process to reach {point}"), || {
            let others = self.installation.processes.iter_mut();
            others.filter(|process| process.name != silent).any(dbfs_tests::Process::has_exited)
        });
    }

    /// The nodes with a copy of the only chunk of `path`, each with the state of the copy.
    fn copies(&self, path: &str) -> Option<Vec<(String, String)>> {
        let placement = self.installation.try_run(["placement", "--json", path])?.json();
        let copies = placement["chunks"][0]["copies"].as_array()?;
        let both = |copy: &serde_json::Value| (text(&copy["name"]), text(&copy["state"]));
        Some(copies.iter().map(both).collect())
    }

    /// Flips a bit in every copy of the source's content on the disk of `node`. There may be several, left over from
    /// failed attempts.
    fn damage(&self, node: &str) {
        let content = std::fs::read(self.installation.source()).unwrap();
        let wanted = &content[100_000..100_064];
        let mut damaged = 0;
        let chunks = self.installation.data().join(node).join("data/chunks");
        for entry in std::fs::read_dir(chunks).unwrap() {
            let path = entry.unwrap().path();
            let bytes = std::fs::read(&path).unwrap();
            let found = bytes.windows(64).enumerate().filter(|(_, window)| *window == wanted);
            for (at, _) in found {
                let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
                file.write_all_at(&[wanted[0] ^ 1], at as u64).unwrap();
                damaged += 1;
            }
        }
        assert!(damaged > 0, "{node} must hold a copy of the file");
    }

    fn states(&self) -> Vec<(String, String)> {
        let nodes = self.installation.nodes().unwrap_or_default();
        nodes.iter().map(|node| (text(&node["name"]), text(&node["state"]))).collect()
    }

    /// Restarts processes until the installation is healthy.
    fn restart_until_healthy(&mut self) {
        until("the installation to be healthy again", || {
            self.installation.start_missing();
            self.installation.status().is_some_and(|status| status["health"] == "healthy")
        });
    }
}

/// The fail points before and after each of `transitions`.
fn points_around(transitions: &[&str]) -> Vec<String> {
    transitions.iter().flat_map(|transition| ["before", "after"].map(|side| format!("{transition}:{side}"))).collect()
}

fn text(value: &serde_json::Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[test]
fn crash_at_seal_or_publish_loses_and_duplicates_nothing() {
    let mut walk = CrashFixture::start(&[]);
    let points = [
        (Role::Chunkserver, "upload.sealed"),
        (Role::Chunkserver, "version.published"),
        (Role::Chunkserver, "replica.stored"),
        (Role::Supernode, "session.published"),
    ];
    let mut files = 0;
    for (role, transition) in points {
        for point in points_around(&[transition]) {
            walk.arm(role, &point);
            let path = format!("/admin/file {}", walk.round);
            let ended = walk.upload(&path);
            files += 1;
            walk.wait_for_fail_point(&point, ended);
            walk.check(&path);
            let status = walk.installation.status().unwrap();
            assert_eq!(status["files"].as_u64(), Some(files), "after {point}");
        }
    }
}

#[test]
#[ignore = "soak"]
fn upload_survives_a_death_in_the_middle_of_a_chunk() {
    let mut walk = CrashFixture::with_one_supernode(SMALL_CHUNKS);
    walk.digest = walk.installation.generate(2 * CHUNK + CHUNK / 2, 9);
    for point in ["put.primary.mid", "put.delegate.mid"] {
        walk.arm(Role::Chunkserver, point);
        let path = format!("/admin/file {}", walk.round);
        let ended = walk.upload(&path);
        walk.wait_for_fail_point(point, ended);
        walk.check(&path);
    }
}

#[test]
#[ignore = "soak"]
fn crash_during_a_refusal_keeps_the_first_version() {
    let mut walk = CrashFixture::start(&[]);
    for (role, transition) in [(Role::Supernode, "session.refused"), (Role::Chunkserver, "version.refused")] {
        for point in points_around(&[transition]) {
            walk.arm(role, &point);
            let path = format!("/admin/file {}", walk.round);
            let mut late = walk
                .installation
                .command()
                .args(["upload", "--if-none-match", "-", &path])
                .stdin(Stdio::piped())
                .spawn()
                .unwrap();
            walk.installation.wait_for_status("the late upload to be open", |it| it["uploads_open"].as_u64() > Some(0));
            // This upload passes the same fail point, so a supernode may already die here.
            let early = walk.upload(&path);
            late.stdin.take().unwrap().write_all(b"too late").unwrap();
            let (ran, ended) = walk.installation.supervise(late, "the late upload");
            assert_eq!(ran.code, 6, "{point}: {}", ran.err);
            walk.wait_for_fail_point(&point, early + ended);
            walk.check(&path);
        }
    }
}

#[test]
#[ignore = "soak"]
fn death_during_reclaim_drops_only_deleted_data() {
    let mut walk = CrashFixture::start(RECLAIM_SOON);
    walk.upload("/admin/kept");
    let points = [
        (Role::Supernode, "version.trashed"),
        (Role::Supernode, "version.released"),
        (Role::Chunkserver, "chunk.marked"),
        (Role::Chunkserver, "chunk.doomed"),
        (Role::Chunkserver, "chunk.spared"),
        (Role::Chunkserver, "replica.leaving"),
        (Role::Chunkserver, "replica.tombstoned"),
        (Role::Chunkserver, "chunk.dropped"),
        (Role::Chunkserver, "version.gone"),
    ];
    for (role, transition) in points {
        for point in points_around(&[transition]) {
            walk.upload("/admin/doomed");
            walk.restart_until_healthy();
            walk.arm(role, &point);
            let mut ended = 0;
            // Each armed leader dies in turn, and the resulting elections can outlast the client's deadline.
            until("the deletion to be answered", || {
                let (ran, died) = walk.installation.run_supervised(&["delete", "--yes", "/admin/doomed"]);
                ended += died;
                assert!(matches!(ran.code, 0 | 3) || (ran.code == 5 && died > 0), "{point}: {ran:?}");
                ran.code != 5
            });
            walk.wait_for_fail_point(&point, ended);
            assert_eq!(walk.installation.run(["stat", "/admin/doomed"]).code, 3, "after {point}");
            until("the deleted file's chunk to be dropped", || {
                walk.installation.start_missing();
                walk.installation.status().is_some_and(|status| status["clusters"][0]["chunks"] == 1)
            });
            walk.check("/admin/kept");
        }
    }
}

#[test]
#[ignore = "soak"]
fn crash_during_a_trash_restore_restores_the_file_once() {
    let mut walk = CrashFixture::start(&[]);
    walk.upload("/admin/back");
    for point in points_around(&["version.restored"]) {
        walk.arm(Role::Supernode, &point);
        walk.run(&["delete", "--yes", "/admin/back"], &[0]);
        let mut ended = 0;
        until("the file to be restored", || {
            // A process that dies cannot answer. The command then asks the next supernode, or finds that the file is
            // already restored.
            let _ = walk.installation.run(["trash", "restore", "/admin/back"]);
            ended += walk.installation.start_missing();
            walk.installation.try_run(["stat", "/admin/back"])
        });
        walk.wait_for_fail_point(&point, ended);
        walk.check("/admin/back");
        assert_eq!(walk.installation.status().unwrap()["files"].as_u64(), Some(1));
    }
}

#[test]
#[ignore = "soak"]
fn crash_while_abandoning_upload_leaves_nothing_visible() {
    for (role, transition, timers) in
        [(Role::Chunkserver, "upload.abandoned", ABANDON_SOON), (Role::Supernode, "session.aborted", ABORT_SOON)]
    {
        let mut walk = CrashFixture::start(&[SMALL_CHUNKS, timers].concat());
        walk.installation.generate(SOURCE_BYTES, 8);
        let open_in_cluster = |walk: &CrashFixture| walk.installation.status()?["clusters"][0]["uploads_open"].as_u64();
        for point in points_around(&[transition]) {
            walk.arm(role, &point);
            let mut upload = PausedUpload::begin(&walk.installation, &walk.installation.source(), "/admin/f");
            if role == Role::Chunkserver {
                until("the cluster to report the upload", || open_in_cluster(&walk).filter(|open| *open > 0));
            }
            upload.child.kill().unwrap();
            upload.child.wait().unwrap();
            walk.wait_for_fail_point(&point, 0);
            until("the upload to be closed", || {
                // Keep restarting processes, because the next leader also finds the upload silent and may die at the
                // fail point.
                walk.installation.start_missing();
                let is_closed_in_cluster = role != Role::Chunkserver || open_in_cluster(&walk)? == 0;
                (is_closed_in_cluster && walk.installation.status()?["uploads_open"] == 0).then_some(())
            });
            assert_eq!(walk.installation.run(["stat", "/admin/f"]).code, 3, "after {point}");
        }
    }
}

#[test]
#[ignore = "soak"]
fn crash_while_a_node_is_declared_dead_loses_nothing() {
    let mut walk = CrashFixture::with_one_supernode(NOTICE_SOON);
    walk.upload("/admin/kept");
    for point in points_around(&["node.suspected", "node.died"]) {
        walk.arm(Role::Chunkserver, &point);
        let silent = walk.kill_follower();
        walk.wait_for_other_crash(&silent, &point);
        walk.restart_until_healthy();
        walk.check("/admin/kept");
    }
}

#[test]
#[ignore = "soak"]
fn death_while_a_node_returns_loses_nothing() {
    // With the default deadlines a node stays suspect for long enough to be seen and to return.
    for (transition, state, deadlines) in [("node.cleared", "suspect", &[][..]), ("node.returned", "dead", NOTICE_SOON)]
    {
        let mut walk = CrashFixture::with_one_supernode(deadlines);
        walk.upload("/admin/kept");
        for point in points_around(&[transition]) {
            walk.arm(Role::Chunkserver, &point);
            let silent = walk.kill_follower();
            let expected = (silent.clone(), state.to_owned());
            until(&format!("{silent} to be {state}"), || walk.states().contains(&expected));
            walk.installation.restart(&silent, &[]);
            walk.wait_for_fail_point(&point, 0);
            walk.check("/admin/kept");
        }
    }
}

#[test]
#[ignore = "soak"]
fn crash_during_node_admission_creates_no_duplicate_node() {
    for point in points_around(&["node.admitted"]) {
        let mut walk = CrashFixture::with_one_supernode(&[]);
        walk.upload("/admin/kept");
        walk.arm(Role::Chunkserver, &point);
        let emptied = walk.kill_follower();
        std::fs::remove_dir_all(walk.installation.data().join(&emptied).join("data")).unwrap();
        walk.installation.restart(&emptied, &[]);
        walk.wait_for_other_crash(&emptied, &point);
        // The old node is dead, and exactly one new node is live.
        until("the emptied node to rejoin under a new id", || {
            walk.installation.start_missing();
            let states = walk.states();
            let live = states.iter().filter(|(_, state)| state == "live");
            states.len() == 4 && live.count() == 3
        });
        walk.check("/admin/kept");
    }
}

#[test]
#[ignore = "soak"]
fn drain_and_undrain_complete_despite_a_crash() {
    let mut walk = CrashFixture::with_one_supernode(&[]);
    walk.upload("/admin/kept");
    for point in points_around(&["node.draining", "node.drained", "node.kept"]) {
        walk.arm(Role::Chunkserver, &point);
        let mut ended = 0;
        for order in [&["node", "drain", "--wait", "alpha-1"][..], &["node", "undrain", "alpha-1"]] {
            until(&format!("the command {order:?} to succeed"), || {
                let (ran, restarted) = walk.installation.run_supervised(order);
                ended += restarted;
                ran.code == 0
            });
        }
        assert!(ended > 0, "no process has reached {point}");
        walk.check("/admin/kept");
    }
}

#[test]
#[ignore = "soak"]
fn node_retirement_completes_despite_a_crash() {
    for side in ["before", "after"] {
        let mut walk = CrashFixture::with_installation(Installation::with_one_supernode(
            Shape { nodes: 4, ..Shape::ONE_CLUSTER },
            &[],
        ));
        walk.upload("/admin/kept");
        walk.arm(Role::Chunkserver, &format!("node.gone:{side}"));
        // The status may still show a report from before the restart.
        until("the cluster to accept admin commands", || walk.installation.try_run(["heal", "start"]));
        walk.run(&["node", "drain", "--wait", "alpha-1"], &[0]);
        walk.installation.process("alpha-1").kill();
        walk.installation.processes.retain(|process| process.name != "alpha-1");
        let mut ended = 0;
        until("the node to have left", || {
            ended += walk.installation.run_supervised(&["node", "decommission", "--yes", "alpha-1"]).1;
            ended += walk.installation.start_missing();
            walk.states().len() == 3
        });
        assert!(ended > 0, "no process died {side} the commit");
        walk.restart_until_healthy();
        walk.check("/admin/kept");
    }
}

#[test]
#[ignore = "soak"]
fn death_at_the_report_of_a_damaged_copy_loses_nothing() {
    for point in points_around(&["replica.suspected"]) {
        let mut walk = CrashFixture::with_one_supernode(&[]);
        walk.upload("/admin/kept");
        walk.arm(Role::Chunkserver, &point);
        // Pause repair, so that the copy is not replaced before the test sees it as suspect.
        walk.run(&["heal", "pause"], &[0]);
        let copies = until("the file's copies to be listed", || walk.copies("/admin/kept"));
        walk.damage(&copies[0].0);
        let copy = walk.installation.scratch().join("copy").display().to_string();
        let download = ["download", "/admin/kept", copy.as_str()];
        // Readers prefer the first copy, which is the damaged one. While the node with the good copy is down, the
        // download fails with an error that reports the cause.
        let codes = [0, 5, 8];
        until(&format!("a process to reach {point}"), || {
            let ended = walk.run(&download, &codes);
            ended + walk.installation.start_missing() > 0
        });
        until("a copy to be marked suspect", || {
            walk.run(&download, &codes);
            let states = walk.copies("/admin/kept")?;
            states.iter().any(|(_, state)| state == "suspect").then_some(())
        });
        until("the file to be served", || {
            walk.installation.start_missing();
            walk.installation.try_run(download)
        });
        walk.check("/admin/kept");
    }
}
