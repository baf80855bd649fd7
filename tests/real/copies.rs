//! Copied data directories, as from a cloned machine or a restored backup. Only one process may run under each
//! identity. A copy that lacks log entries of its original must not start until its log is deleted.

use std::path::PathBuf;
use std::process::Command;

use dbfs_tests::{Foreground, Installation, Ran, Role, Shape, is_ready, until};

use crate::start_up::on_other_ports;

/// A copy of a process's directory. Its configuration uses the copied directory and different ports.
struct ClonedDirectory {
    role: &'static str,
    original: String,
    config: PathBuf,
}

impl ClonedDirectory {
    fn of(installation: &Installation, name: &str) -> Self {
        let process = installation.find(name);
        let copy = installation.scratch().join(format!("copy of {name}"));
        // Segments have holes, so `--sparse` keeps the copy small.
        let original = installation.data().join(name);
        Ran::of(Command::new("cp").args(["--recursive", "--sparse=always"]).arg(&original).arg(&copy)).ok();
        let config = copy.join("config.yaml");
        let text =
            std::fs::read_to_string(&config).unwrap().replace(original.to_str().unwrap(), copy.to_str().unwrap());
        std::fs::write(&config, on_other_ports(installation, name, text)).unwrap();
        Self {
            role: match process.role {
                Role::Supernode | Role::Gateway => "supernode",
                Role::Chunkserver => "chunkserver",
            },
            original: process.control.clone(),
            config,
        }
    }

    /// Starts the copy and waits until it fails, with one error that contains all of `mentions`.
    fn assert_start_refused(&self, mentions: &[&str]) {
        let log = self.config.with_extension("log");
        let mut command = Command::new(dbfs_tests::dbfs_binary());
        command.arg(self.role).arg("--config").arg(&self.config);
        command.stderr(std::fs::File::create(&log).unwrap());
        let mut copy = Foreground(command.spawn().unwrap());
        let ended = until("the copy to be refused", || copy.0.try_wait().unwrap());
        let said = std::fs::read_to_string(&log).unwrap();
        assert!(!ended.success(), "{said}");
        let errors = said.lines().filter(|line| line.starts_with("error["));
        assert_eq!(errors.count(), 1, "{said}");
        for text in mentions {
            assert!(said.contains(text), "expected '{text}' in: {said}");
        }
    }
}

/// The lag of the member `name` in log entries, from `status`.
fn lag(status: &serde_json::Value, name: &str) -> Option<u64> {
    if status["name"] == name && status["lag_entries"].is_u64() {
        return status["lag_entries"].as_u64();
    }
    match status {
        serde_json::Value::Array(all) => all.iter().find_map(|one| lag(one, name)),
        serde_json::Value::Object(all) => all.values().find_map(|one| lag(one, name)),
        _ => None,
    }
}

#[test]
#[ignore = "soak"]
fn cloned_directory_is_refused_whether_original_is_up_or_down() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let originals = ["names", "alpha"].map(|group| installation.follower_of(group));
    for name in &originals {
        installation.process(name).kill();
    }
    let copies = originals.each_ref().map(|name| ClonedDirectory::of(&installation, name));
    for name in &originals {
        installation.restart(name, &[]);
    }
    installation.wait_until_healthy();
    for (name, copy) in originals.iter().zip(&copies) {
        copy.assert_start_refused(&[&copy.original, "is a copy of that node's", "stop one of the two"]);
        until(&format!("{name} to log that its data directory was copied"), || {
            installation.log_of(name).contains("started from a copy of this node's data directory")
        });
    }
    let digest = installation.upload("/admin/f", 9 << 20, 1);
    // The copy is out of date once the leader knows that the original has stored newer entries. The reported status may
    // predate the restart, so first wait for two appends. By the second append, the leader has received the reply to
    // the first.
    for name in originals.iter().chain(&originals) {
        let appended = || installation.metric(name, "dbfs_raft_log_bytes_total");
        let before = appended();
        until(&format!("{name} to store an entry"), || appended() > before);
    }
    let have_all = |status: &serde_json::Value| originals.iter().all(|name| lag(status, name) == Some(0));
    installation.wait_for_status("the originals to have all log entries", have_all);
    // Stop the originals. The other members must still refuse the copies, because those members know how far each
    // original's log had advanced.
    for name in &originals {
        installation.process(name).kill();
    }
    for copy in &copies {
        copy.assert_start_refused(&["this data directory is an old copy", "delete log.db in this directory"]);
    }
    // Follow the error message's advice for the case that the original is lost.
    for ((name, copy), log) in originals.iter().zip(&copies).zip(["log.db", "group/log.db"]) {
        let data = installation.data().join(name).join("data");
        std::fs::remove_dir_all(&data).unwrap();
        common::disk::rename_durably(&copy.config.with_file_name("data"), &data).unwrap();
        std::fs::remove_file(data.join(log)).unwrap();
        installation.restart(name, &[]);
        until(&format!("{name} to serve from the old copy"), || is_ready(&installation.find(name).metrics));
    }
    installation.wait_until_healthy();
    installation.assert_download("/admin/f", &digest);
}
