//! Starts and stops the processes of an installation.
//!
//! Invariant: no child process is left behind unnoticed. Each child is recorded in `running.json` before the next one
//! starts. If that file is lost, children are found by their command lines. Each child holds a pipe from this process
//! (the lifeline, see `role::lifeline`) and exits when this process dies, unless the child was detached first.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cli::output::failure::Failure;
use cli::process::{Identity, own_program};
use client::machines::ServerRole;
use common::disk::create_directories;
use common::time::Clock;
use proto::error::ErrorCode;
use role::hardware;
use role::lifeline::DETACH;
use rustix::process::Signal;

use super::layout::{GATEWAY_PREFIX, InstallationDir, Kind, Plan, threads_per_runtime};
use super::process::RunningProcesses;

/// Tokio reads the number of worker threads from this variable.
pub const RUNTIME_THREADS: &str = "TOKIO_WORKER_THREADS";
/// How long a graceful shutdown may take before SIGKILL.
const STOP_GRACE: Duration = Duration::from_secs(10);
const STOP_POLL: Duration = Duration::from_millis(20);
const LOG_TAIL_BYTES_MAX: u64 = 4096;
const LOG_TAIL_LINES_MAX: usize = 6;

/// The processes of an installation, whether started by this process or found running.
#[derive(Debug)]
pub struct LocalProcesses {
    home: InstallationDir,
    running: RunningProcesses,
    children: BTreeMap<String, Child>,
}

/// A process that ended without being stopped, or could not be started.
#[derive(Debug)]
pub struct ExitedProcess {
    pub(crate) name: String,
    /// The exit status, or why the process could not be started.
    pub(crate) reason: String,
    /// The last lines of its log.
    log_tail: String,
}

impl ExitedProcess {
    /// Records that the process `name` is not running, and reads the end of its log.
    pub(super) fn new(home: &InstallationDir, name: &str, reason: &str) -> Self {
        Self { name: name.to_owned(), reason: reason.to_owned(), log_tail: tail(&home.log(name)) }
    }
}

/// The process, its exit status and its last error.
impl fmt::Display for ExitedProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} does not run ({})", self.name, self.reason)?;
        // The last log lines of a failed server are `error[CODE]: ...` and a hint.
        let lines: Vec<&str> = self.log_tail.lines().collect();
        let from = lines.iter().rposition(|line| line.starts_with("error["));
        lines.iter().skip(from.unwrap_or(0)).try_for_each(|line| write!(f, "\n  {line}"))
    }
}

/// Whether the file of this program was replaced or deleted, as an upgrade does.
pub(crate) fn is_replaced() -> bool {
    std::fs::read_link(own_program()).is_ok_and(|path| path.as_os_str().as_bytes().ends_with(b" (deleted)"))
}

/// The name that `ps` shows for a process started from [`own_program`].
fn own_name() -> OsString {
    std::env::args_os().next().unwrap_or_else(|| "dbfs".into())
}

impl LocalProcesses {
    /// `running` lists the processes of `home` that are already running.
    pub fn new(home: InstallationDir, running: RunningProcesses) -> Self {
        Self { home, running, children: BTreeMap::new() }
    }

    /// Starts every process of `plan` that does not run, founders first. Returns those that could not be started.
    pub(crate) fn start_all(&mut self, plan: &Plan) -> Vec<ExitedProcess> {
        let mut missing = Vec::new();
        for (process, kind, founds) in plan.processes() {
            if self.running.processes.contains_key(&process.name) {
                continue;
            }
            if let Err(failure) = self.start(plan, &process.name, kind, founds) {
                let (name, reason) = (process.name.clone(), failure.message);
                missing.push(ExitedProcess { name, reason, log_tail: String::new() });
            }
        }
        missing
    }

    /// Starts the process `name`. A founder gets `--found` until its group is founded, also if it failed at the first
    /// start. Without the flag, it would wait forever to join a group that does not exist.
    pub(crate) fn start(&mut self, plan: &Plan, name: &str, kind: Kind<'_>, founds: bool) -> Result<(), Failure> {
        let (role, count) = match kind {
            Kind::Supernode => (ServerRole::Supernode, plan.supernodes.len()),
            Kind::Chunkserver(_) => (ServerRole::Chunkserver, plan.clusters.iter().map(|it| it.nodes.len()).sum()),
            Kind::Gateway => (ServerRole::Gateway, plan.gateways().len()),
        };
        let mut flags = vec![hardware::share_flag(role, count)];
        flags.extend((founds && !plan.is_founded(kind)).then(|| "--found".to_owned()));
        self.start_role(name, role, &flags, Some(threads_per_runtime()))
    }

    /// Runs the command `role` as the process `name`. `threads` limits its main runtime.
    pub(crate) fn start_role(
        &mut self,
        name: &str,
        role: ServerRole,
        flags: &[String],
        threads: Option<u32>,
    ) -> Result<(), Failure> {
        let fail = |error: std::io::Error| Failure::of(ErrorCode::Process, format!("cannot start {name}: {error}"));
        let log_path = self.home.log(name);
        let log = open_log(&log_path).map_err(fail)?;
        let mut command = Command::new(own_program());
        command.arg0(own_name()).arg(role.to_string());
        command.arg("--config").arg(self.home.config(name)).arg("--lifeline").arg("--log").arg(log_path);
        command.args(flags);
        if let Some(threads) = threads.filter(|_| std::env::var_os(RUNTIME_THREADS).is_none()) {
            command.env(RUNTIME_THREADS, threads.to_string());
        }
        // Use a separate process group, so that Ctrl-C reaches only this process, which then stops its children
        // gracefully.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().map_err(fail)?;
        if let Some(identity) = Identity::from_pid(child.id()) {
            self.running.processes.insert(name.to_owned(), identity);
        }
        self.children.insert(name.to_owned(), child);
        if let Err(failure) = self.running.save(&self.home.running_file()) {
            tracing::warn!(%failure, "cannot write running.json; processes are still found by command line");
        }
        Ok(())
    }

    /// Records this process as the supervisor of its children.
    pub(crate) fn supervise(&mut self) -> Result<(), Failure> {
        self.running.supervisor = Identity::own();
        self.running.save(&self.home.running_file())
    }

    /// Returns the processes that ended since the last call, both children and processes that were found running.
    pub(crate) fn reap_exited(&mut self) -> Vec<ExitedProcess> {
        let mut ended = Vec::new();
        for (name, child) in &mut self.children {
            // `try_wait` fails only for a process that is not our child.
            if let Ok(Some(status)) = child.try_wait() {
                ended.push(ExitedProcess::new(&self.home, name, &status.to_string()));
            }
        }
        for (name, process) in &self.running.processes {
            if !self.children.contains_key(name) && !process.is_running() {
                ended.push(ExitedProcess::new(&self.home, name, "it ended"));
            }
        }
        for end in &ended {
            self.children.remove(&end.name);
            self.running.processes.remove(&end.name);
        }
        ended
    }

    pub(crate) fn is_running(&self, name: &str) -> bool {
        self.running.processes.contains_key(name)
    }

    /// Sends `signal` to the process `name` if it runs, and does not wait.
    pub(crate) fn signal(&self, name: &str, signal: Signal) {
        if let Some(process) = self.running.processes.get(name) {
            process.signal(signal);
        }
    }

    /// Sends SIGKILL to the process `name`, to simulate a power cut.
    pub fn kill(&mut self, name: &str) -> Result<(), Failure> {
        let gone = || Failure::of(ErrorCode::NotRunning, format!("{name} does not run"));
        let mut child = self.children.remove(name).ok_or_else(gone)?;
        self.running.processes.remove(name);
        child.kill().and_then(|()| child.wait()).map_err(|_| gone())?;
        Ok(())
    }

    /// Lets the children keep running after this process exits. The next `dbfs up` restarts any children that have
    /// exited in the meantime.
    pub(crate) fn detach(mut self) {
        for (name, mut child) in std::mem::take(&mut self.children) {
            let detached = child.stdin.take().map_or(Ok(()), |mut lifeline| lifeline.write_all(&[DETACH]));
            if let Err(error) = detached {
                tracing::warn!(name, %error, "a process ended before it was detached");
            }
        }
    }

    /// Stops all processes of the installation: SIGTERM, and SIGKILL after [`STOP_GRACE`].
    pub async fn stop(mut self, clock: &Clock) {
        let all = std::mem::take(&mut self.running.processes);
        self.stop_and_reap(&all, clock).await;
    }

    /// Stops only the children, not the processes that were found running.
    pub(crate) async fn stop_children(mut self, clock: &Clock) {
        let (own, before) = std::mem::take(&mut self.running.processes)
            .into_iter()
            .partition(|(name, _)| self.children.contains_key(name));
        self.running.processes = before;
        self.stop_and_reap(&own, clock).await;
    }

    async fn stop_and_reap(&mut self, processes: &BTreeMap<String, Identity>, clock: &Clock) {
        stop_all(processes, clock).await;
        for child in self.children.values_mut() {
            // The child has ended; this reaps it.
            let _ = child.wait();
        }
        self.children.clear();
        self.running.supervisor = None;
        // A failure to update `running.json` is harmless: processes are also found by their command lines.
        let _ = if self.running.processes.is_empty() {
            std::fs::remove_file(self.home.running_file()).map_err(drop)
        } else {
            self.running.save(&self.home.running_file()).map_err(drop)
        };
    }
}

impl Drop for LocalProcesses {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // There are children left only if a failure or a panic skipped the graceful shutdown.
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

/// Stops `processes`: SIGTERM, and SIGKILL after [`STOP_GRACE`].
pub(crate) async fn stop_all(processes: &BTreeMap<String, Identity>, clock: &Clock) {
    for process in processes.values() {
        process.signal(Signal::TERM);
    }
    let began = clock.now();
    while processes.values().any(Identity::is_running) {
        if clock.now().since(began) > STOP_GRACE {
            for process in processes.values() {
                process.signal(Signal::KILL);
            }
        } else if processes.iter().all(|(name, process)| name.starts_with(GATEWAY_PREFIX) || !process.is_running()) {
            // Gateways cannot finish their requests without the other servers. A second signal ends their wait.
            for process in processes.values() {
                process.signal(Signal::TERM);
            }
        }
        clock.sleep(STOP_POLL).await;
    }
}

fn open_log(path: &Path) -> std::io::Result<File> {
    if let Some(directory) = path.parent() {
        create_directories(directory, 0o700)?;
    }
    File::options().create(true).append(true).open(path)
}

/// The last lines of a log.
fn tail(path: &Path) -> String {
    let read = || -> std::io::Result<Vec<u8>> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES_MAX)))?;
        let mut bytes = Vec::new();
        file.take(LOG_TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let text = read().unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines.get(lines.len().saturating_sub(LOG_TAIL_LINES_MAX)..).unwrap_or_default().join("\n")
}

#[cfg(test)]
mod tests {
    use common::task;

    use super::*;

    #[test]
    fn log_tail_is_limited_to_the_last_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x.log");
        assert_eq!(tail(&path), "");
        let lines: Vec<String> = (0..2000).map(|line| format!("line {line}")).collect();
        std::fs::write(&path, lines.join("\n")).unwrap();
        assert!(tail(&path).ends_with("line 1999"));
        assert_eq!(tail(&path).lines().count(), LOG_TAIL_LINES_MAX);
    }

    #[tokio::test]
    async fn process_that_ignores_sigterm_is_killed() {
        let mut deaf = Command::new("sh")
            .args(["-c", "trap '' TERM; while :; do sleep 1; done"])
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let processes = BTreeMap::from([("deaf".to_owned(), Identity::from_pid(deaf.id()).unwrap())]);
        let time = common::time::ManualTime::default();
        let clock = time.clock();
        let stopping = task::spawn(async move { stop_all(&processes, &clock).await });
        while !stopping.is_finished() {
            time.advance(Duration::from_secs(1));
            tokio::task::yield_now().await;
        }
        assert!(!deaf.wait().unwrap().success());
    }
}
