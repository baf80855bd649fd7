//! Signals: on Ctrl-C every command exits with status 130, and its child processes exit too.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};

use dbfs_tests::{Foreground, Installation, Shape, dbfs_binary, interruptible, reserve, signal, started_by, until};

use crate::terminal::check_top_restores_terminal;

/// A running command with its unread output.
struct Running {
    /// Its own children exit when their lifeline pipe closes.
    child: Foreground,
    out: BufReader<ChildStdout>,
}

impl Running {
    fn start(mut command: Command) -> Self {
        let mut child = command.stderr(Stdio::null()).spawn().unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        Self { child: Foreground(child), out }
    }

    /// Reads until a line contains `text`.
    #[track_caller]
    fn wait_for_output(&mut self, text: &str) {
        let mut line = String::new();
        while !line.contains(text) {
            line.clear();
            assert_ne!(self.out.read_line(&mut line).unwrap(), 0, "the command exited without printing '{text}'");
        }
    }

    fn signal(&self, name: &str) {
        signal(self.child.0.id(), name);
    }

    fn wait_for_exit_code(mut self) -> Option<i32> {
        // Drains the output, so that a process that is still writing can exit.
        std::io::copy(&mut self.out, &mut std::io::sink()).unwrap();
        self.child.0.wait().unwrap().code()
    }
}

/// Whether a process with `path` in its command line runs.
fn has_process_using(path: &Path) -> bool {
    let needle = path.as_os_str().as_encoded_bytes();
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let mut lines = processes.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
    lines.any(|line| line.windows(needle.len()).any(|part| part == needle))
}

#[test]
fn foreground_installation_stops_on_signals() {
    let mut installation = Installation::start(Shape::SMALLEST);
    installation.kill_all();
    let data = installation.data();
    let mut up = installation.command();
    up.args(["up", "--data"]).arg(&data);

    // Interrupts `dbfs up` before the installation is ready.
    let starting = Running::start(interruptible(&up));
    until("a process of the installation", || has_process_using(&data.join("supernode-1")));
    starting.signal("INT");
    assert_eq!(starting.wait_for_exit_code(), Some(130));
    assert!(!has_process_using(&data));

    let mut interrupted = Running::start(interruptible(&up));
    interrupted.wait_for_output("Ctrl-C stops it");
    interrupt_a_benchmark(&installation);
    interrupt_a_prompt(&installation);
    check_top_restores_terminal(&installation);
    interrupted.signal("INT");
    assert_eq!(interrupted.wait_for_exit_code(), Some(130));
    assert!(!has_process_using(&data));

    // When run as a background job under `nohup`, `dbfs up` stops only on SIGTERM, with exit status 0.
    let mut ignoring = Running::start(started_by("trap '' HUP INT; exec", &up));
    ignoring.wait_for_output("Ctrl-C stops it");
    for ignored in ["HUP", "INT"] {
        ignoring.signal(ignored);
    }
    installation.run(["status"]).ok();
    ignoring.signal("TERM");
    assert_eq!(ignoring.wait_for_exit_code(), Some(0));
    assert!(!has_process_using(&data));
}

/// An interrupted `dbfs bench` deletes its files.
fn interrupt_a_benchmark(installation: &Installation) {
    let mut command = installation.command();
    let benchmark = Running::start(interruptible(command.args(["bench", "--small", "--files", "1000000"])));
    let stored = || installation.run(["list", "/admin"]).ok().out;
    until("the benchmark to begin", || stored().contains("bench-"));
    benchmark.signal("INT");
    assert_eq!(benchmark.wait_for_exit_code(), Some(130));
    assert_eq!(stored(), "");
}

/// Whether a line of `/proc/PID/task/TID/syscall` is a read (0 on x86-64, 63 on AArch64) of descriptor 0.
fn reads_stdin(call: &str) -> bool {
    ["0 0x0 ", "63 0x0 "].iter().any(|read| call.starts_with(read))
}

/// A command that waits for input reacts to signals, even with a single runtime thread.
fn interrupt_a_prompt(installation: &Installation) {
    let mut command = installation.command();
    command.args(["user", "passwd", "--password-stdin"]);
    let mut command = interruptible(command.env("TOKIO_WORKER_THREADS", "1"));
    command.stdin(Stdio::piped());
    let mut asking = Running::start(command);
    let threads = format!("/proc/{}/task", asking.child.0.id());
    until("the command to read its input", || {
        let threads = std::fs::read_dir(&threads).ok()?.flatten();
        let mut calls = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("syscall")).ok());
        calls.any(|call| reads_stdin(&call)).then_some(())
    });
    asking.signal("INT");
    let ended = until("the command to exit", || asking.child.0.try_wait().unwrap());
    assert_eq!(ended.code(), Some(130));
}

#[test]
fn an_interrupted_demonstration_leaves_nothing_behind() {
    let _reservation = reserve(Shape::FULL.processes());
    let place = tempfile::tempdir().unwrap();
    let mut command = Command::new(dbfs_binary());
    command.args(["demo", "--size", "64MiB"]).env("TMPDIR", place.path());
    let mut demo = Running::start(interruptible(&command));
    demo.wait_for_output("$ dbfs upload");
    demo.signal("INT");
    assert_eq!(demo.wait_for_exit_code(), Some(130));
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
    assert!(!has_process_using(place.path()));
}
