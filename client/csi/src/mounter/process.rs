//! Starts a `dbfs mount` process, and follows its output. [`mount_command::supervised`] is the other end.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;

use cli::process::own_program;
use mount_command::supervised::Heartbeat;
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::watch;

use crate::state::StagedVolume;
use crate::status::MountFailure;

/// The settings that all mounts of this host share.
pub(super) struct Launcher {
    pub(super) host: String,
    pub(super) endpoints: String,
    pub(super) ca: PathBuf,
}

impl Launcher {
    pub(super) fn command(&self, volume: &StagedVolume, state_directory: &Path) -> Command {
        let mut command = Command::new(own_program());
        command.arg0("dbfs").args(["mount", "--allow-other", &format!("--supervised-on={}", self.host)]);
        command.arg("--state-dir").arg(state_directory).args(&volume.mount.flags);
        // Pods run as any user, and nothing changes the owner of a volume for them.
        if !volume.mount.flags.iter().any(|flag| flag.starts_with("--umask=")) {
            command.arg("--umask=0");
        }
        command.arg("--").arg(&volume.mount.path).arg(&volume.mount.directory);
        // The state directory has no profiles.
        command.env("XDG_CONFIG_HOME", state_directory).env_remove("DBFS_PROFILE");
        command.env("DBFS_ENDPOINTS", &self.endpoints).env("DBFS_CA", &self.ca).env("DBFS_MACHINE", &self.host);
        command.env("DBFS_ACCESS_KEY_ID", &volume.key_id).env("DBFS_SECRET_ACCESS_KEY", &volume.key_secret);
        command
    }
}

pub(super) struct MountProcess {
    child: Child,
    heartbeat: watch::Receiver<Option<Arc<Heartbeat>>>,
    /// Returns the last error message of the process.
    log: Option<JoinHandle<String>>,
    pub(super) flushes_requested: u64,
}

impl MountProcess {
    pub(super) fn start(mut command: Command, volume_id: String) -> io::Result<Self> {
        let (stdout, stdout_writer) = io::pipe()?;
        let (stderr, stderr_writer) = io::pipe()?;
        let (sender, heartbeat) = watch::channel(None);
        std::thread::Builder::new().spawn(move || {
            for heartbeat in lines(stdout).filter_map(|line| serde_json::from_str(&line).ok()) {
                sender.send_replace(Some(Arc::new(heartbeat)));
            }
        })?;
        let log = std::thread::Builder::new().spawn(move || forward_log(stderr, &volume_id))?;
        // In the mounter's process group, Ctrl-C would reach the process twice, and end its wait for the servers.
        let child =
            command.process_group(0).stdin(Stdio::piped()).stdout(stdout_writer).stderr(stderr_writer).spawn()?;
        Ok(Self { child, heartbeat, log: Some(log), flushes_requested: 0 })
    }

    /// The latest heartbeat. The first one arrives when the volume is mounted.
    pub(super) fn heartbeat(&self) -> Option<Arc<Heartbeat>> {
        self.heartbeat.borrow().clone()
    }

    /// Whether a heartbeat has arrived since the last call.
    pub(super) fn take_sign_of_life(&mut self) -> bool {
        self.heartbeat.borrow_and_update().has_changed()
    }

    pub(super) fn request_flush(&mut self) {
        if self.child.stdin.as_mut().is_some_and(|stdin| stdin.write_all(b"\n").is_ok()) {
            self.flushes_requested += 1;
        }
    }

    /// The process id stays reserved until [`MountProcess::check_exit`] has reported the exit.
    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).ok();
    }

    /// Describes the exit of the process, or returns `None` while it runs.
    pub(super) fn check_exit(&mut self) -> Option<MountFailure> {
        let status = self.child.try_wait().ok()??;
        let error = self.log.take().and_then(|log| log.join().ok()).filter(|error| !error.is_empty());
        Some(MountFailure {
            exit: status.code().filter(|_| self.heartbeat.borrow().is_none()),
            message: error.unwrap_or_else(|| format!("the mount process ended ({status})")),
        })
    }
}

fn lines(stream: impl Read) -> impl Iterator<Item = String> {
    BufReader::new(stream).split(b'\n').map_while(Result::ok).map(|line| String::from_utf8_lossy(&line).into_owned())
}

fn forward_log(stderr: impl Read, volume: &str) -> String {
    let mut error = String::new();
    for line in lines(stderr) {
        // A log line begins with its time and its level.
        match line.split_once(' ').and_then(|(_, rest)| rest.trim_start().split_once(' ')) {
            Some(("ERROR", message)) => tracing::error!(volume, "{message}"),
            Some(("WARN", message)) => tracing::warn!(volume, "{message}"),
            _ => tracing::info!(volume, "{line}"),
        }
        if line.starts_with("error[") {
            error = line;
        }
    }
    error
}
