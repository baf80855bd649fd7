//! One process of an installation, as the plan of `dbfs up` describes it.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::installation::is_ready;
use crate::wait::until;

/// The role of a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Supernode,
    Chunkserver,
    Gateway,
}

/// One process, running or not.
#[derive(Debug)]
pub struct Process {
    /// Its name in the installation, such as `alpha-2`.
    pub name: String,
    pub role: Role,
    /// The cluster of a chunkserver; empty for supernodes.
    pub cluster: String,
    pub config: PathBuf,
    /// The binary that the test runs to start this process.
    pub program: PathBuf,
    /// The path of its log.
    pub log: PathBuf,
    /// `host:port` of metrics and probes.
    pub metrics: String,
    /// `host:port` of gRPC.
    pub control: String,
    /// `host:port` of the data plane; empty for supernodes.
    pub data: String,
    /// The URL of a gateway; empty for the other roles.
    pub web: String,
    /// The S3 endpoint of a gateway; empty for the other roles.
    pub s3: String,
    /// Extra environment variables, set whenever the test starts this process.
    pub environment: Vec<(String, String)>,
    /// The network namespace in which the test starts this process, as a file path.
    pub(crate) network_namespace: Option<String>,
    /// The process id, while the process runs.
    pub pid: Option<u32>,
    /// The child process, if the test itself restarted it.
    pub(crate) child: Option<Child>,
}

impl Process {
    /// Whether the process still runs. A zombie does not count.
    pub fn is_running(&self) -> bool {
        self.pid.is_some_and(is_running)
    }

    /// Whether the test has restarted the process and it is not ready yet. Always false for a process in its own
    /// network namespace, where the test cannot reach the readiness probe.
    pub(crate) fn is_restarting(&self) -> bool {
        self.child.is_some() && self.network_namespace.is_none() && self.is_running() && !is_ready(&self.metrics)
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub fn kill(&mut self) {
        let Some(pid) = self.pid.take() else { return };
        signal(pid, "KILL");
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
        until(&format!("{} to exit", self.name), || (!is_running(pid)).then_some(()));
    }

    /// Restarts the process with its own configuration and `environment`.
    ///
    /// # Panics
    /// The process still runs, or cannot be started.
    pub fn start(&mut self, environment: &[(String, String)]) {
        assert!(!self.is_running(), "{} is already running", self.name);
        let log = std::fs::OpenOptions::new().append(true).create(true).open(&self.log).expect("the log opens");
        let mut command = Command::new(&self.program);
        if let Some(namespace) = &self.network_namespace {
            command = Command::new("nsenter");
            command.arg(format!("--net={namespace}")).arg(&self.program);
        }
        command.arg(match self.role {
            Role::Supernode => "supernode",
            Role::Chunkserver => "chunkserver",
            Role::Gateway => "gateway",
        });
        command.arg("--config").arg(&self.config).envs(environment.iter().chain(&self.environment).cloned());
        command.env_remove("RUST_BACKTRACE");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().expect("the process starts");
        self.pid = Some(child.id());
        self.child = Some(child);
    }

    /// Whether the process has exited. Reaps the process if this test started it.
    pub fn has_exited(&mut self) -> bool {
        if let Some(child) = &mut self.child {
            let _ = child.try_wait();
        }
        !self.is_running()
    }

    /// The peak resident set size so far, in bytes.
    ///
    /// # Panics
    /// The process does not run.
    pub fn peak_memory(&self) -> u64 {
        peak_memory_of(self.pid.expect("the process is running"))
    }
}

/// A child process that is killed when this value is dropped.
#[derive(Debug)]
pub struct Foreground(pub Child);

impl Drop for Foreground {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The peak resident set size of the process `pid`, in bytes; 0 once it has ended.
pub fn peak_memory_of(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("0");
    line.trim().trim_end_matches(" kB").trim().parse::<u64>().unwrap_or(0) << 10
}

/// Wraps `command` in a shell that runs `script` first. The shell's output is piped.
pub fn started_by(script: &str, command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{script} \"$0\" \"$@\""));
    shell.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

/// Makes `command` react to SIGINT and SIGHUP, even if this test runs as a background job, which ignores them.
pub fn interruptible(command: &Command) -> Command {
    started_by("exec env --default-signal=HUP,INT", command)
}

/// Sends a signal by name to a process that this test, or its installation, has started.
///
/// # Panics
/// The name is unknown.
pub fn signal(pid: u32, name: &str) {
    let signal = match name {
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        _ => panic!("unknown signal {name}"),
    };
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("the process id is valid");
    // The process may have ended already.
    let _ = kill_process(pid, signal);
}

fn is_running(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
    // The main thread may be a zombie while other threads still hold the files and ports of the process.
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    !matches!(state, None | Some('Z' | 'X')) || threads > 1
}
