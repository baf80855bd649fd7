//! The demo's temporary installation, and a helper that runs commands against it as a user would.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cli::context::Context;
use cli::options::Environment;
use cli::output::console::Colour;
use cli::output::failure::{Exit, Failure};
use cli::process::own_program;
use client::Client;
use common::units::{ByteCount, Span};
use install::local::launch::LocalProcesses;
use install::local::layout::{Durability, InstallationDir, Plan, Size};
use install::local::{process, provision, up};
use proto::error::ErrorCode;
use role::lifeline::ChildGuard;
use serde_json::json;
use tempfile::TempDir;

/// The time after which an unresponsive node is declared dead. Short, to keep the demo quick.
const DEAD_AFTER: Span = Span::seconds(5);
/// The disk space that the demonstration needs, as a multiple of the size of one large file. It covers two source
/// files, two replicas of each, the downloads, and a reserve.
const DISK_FACTOR: u64 = 12;

/// The name of the mount point in the temporary directory.
pub(super) const MOUNT_POINT: &str = "mount";

/// The installation, its temporary directory and its environment.
pub(super) struct DemoEnvironment {
    /// The command context, with the temporary directory as `HOME`.
    pub(super) context: Context,
    pub(super) plan: Plan,
    pub(super) processes: LocalProcesses,
    pub(super) home: InstallationDir,
    directory: TempDir,
    keep: bool,
}

impl DemoEnvironment {
    /// Creates the files of an installation, and starts nothing.
    pub(super) fn build(context: &Context, size: Size, keep: bool) -> Result<Self, Failure> {
        let place = std::env::temp_dir();
        let directory = tempfile::Builder::new()
            .prefix("dbfs-demo-")
            .tempdir()
            .map_err(|error| Failure::local("cannot create a directory in", &place, &error))?;
        let path = |name: &str| directory.path().join(name).display().to_string();
        let (config, data, state) = (path("config"), path("share"), path("state"));
        let environment = Environment::of([
            ("HOME", directory.path().to_str().unwrap_or_default()),
            ("XDG_CONFIG_HOME", config.as_str()),
            ("XDG_DATA_HOME", data.as_str()),
            ("XDG_STATE_HOME", state.as_str()),
        ]);
        let context = Context { environment, ..context.clone() };
        let home = InstallationDir::new(directory.path().join("installation"));
        let plan = up::create(&context, &home, size, 1, Durability::Full, None, |config| {
            config.chunkserver.timings.dead_after = DEAD_AFTER;
        })?;
        let processes = LocalProcesses::new(home.clone(), process::RunningProcesses::default());
        Ok(Self { context, plan, processes, home, directory, keep })
    }

    /// Starts the installation and waits until it is ready.
    pub(super) async fn start(&mut self) -> Result<Client, Failure> {
        let started = up::bring_up(&self.context, &self.home, &mut self.plan, &mut self.processes).await?;
        match started.missing.first() {
            Some(ended) => Err(Failure::of(ErrorCode::ChildEnded, ended.to_string())),
            None => Ok(started.client),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn scratch_path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Checks that the disk has space for two large files of `size`, with their copies and downloads.
    pub(super) fn check_space(&self, size: ByteCount) -> Result<(), Failure> {
        let needed = ByteCount::new(size.get().saturating_mul(DISK_FACTOR));
        let free = provision::free_space(self.directory.path())?;
        if free >= needed {
            return Ok(());
        }
        let place = self.directory.path().parent().unwrap_or(Path::new("/")).display();
        Err(Failure::of(ErrorCode::NoSpace, format!("the demonstration needs {needed} in {place}; {free} are free"))
            .hint("set TMPDIR to a larger file system, or use smaller files with --size"))
    }

    pub(super) fn print_step(&self, text: &str) -> Result<(), Failure> {
        let console = &self.context.console;
        if !console.is_json() {
            console.line("")?;
        }
        console.item(&json!({ "step": text }), || console.paint_out(Colour::Bold, text))?;
        console.flush()
    }

    pub(super) fn print_result(&self, text: &str) -> Result<(), Failure> {
        let console = &self.context.console;
        console.item(&json!({ "found": text }), || format!("  {text}"))?;
        console.flush()
    }

    /// Prints `dbfs ARGUMENTS` and runs it as a separate process, which must end with the exit code `expected`.
    pub(super) async fn dbfs(&self, arguments: &[&str], expected: Exit) -> Result<(), Failure> {
        self.dbfs_with(&[], arguments, expected).await
    }

    /// Like [`DemoEnvironment::dbfs`], with additional environment `variables`. The printed shell prompt shows the
    /// value of `DBFS_USER`.
    pub(super) async fn dbfs_with(
        &self,
        variables: &[(&str, &str)],
        arguments: &[&str],
        expected: Exit,
    ) -> Result<(), Failure> {
        let user = variables.iter().find(|(name, _)| *name == "DBFS_USER").map_or("", |(_, user)| user);
        let console = &self.context.console;
        let shown = arguments.join(" ");
        if !console.is_json() {
            console.line(&console.paint_out(Colour::Dim, &format!("  {user}$ dbfs {shown}")))?;
            console.flush()?;
        }
        let fail = |error: std::io::Error| Failure::of(ErrorCode::Process, format!("cannot run dbfs {shown}: {error}"));
        let mut command = Command::new(own_program());
        command.args(arguments).args(["--yes", "--progress", "never"]).stdin(Stdio::null());
        for (name, _) in std::env::vars_os() {
            // These variables may be for another installation.
            if name.to_string_lossy().starts_with("DBFS_") {
                command.env_remove(&name);
            }
        }
        command.envs(self.context.environment.pairs()).envs(variables.iter().copied());
        if console.is_json() {
            command.arg("--json").stdout(Stdio::null());
            if expected != Exit::Ok {
                // An expected failure must not appear as a failure of the demonstration.
                command.stderr(Stdio::null());
            }
        }
        let mut running = ChildGuard(command.spawn().map_err(fail)?);
        let status = running.wait(&self.context.seams.clock).await.map_err(fail)?;
        expect(status.code() == Some(expected.number().into()), || {
            format!("dbfs {shown} ended with {status}; expected status {}", expected.number())
        })
    }

    /// Stops the installation and deletes its directory. If the directory is to be kept, prints its path instead.
    pub(super) async fn clean_up(self) -> Result<(), Failure> {
        let mount_point = self.scratch_path(MOUNT_POINT);
        self.processes.stop(&self.context.seams.clock).await;
        // With the servers gone, an interrupted `dbfs mount` can no longer succeed after this.
        mount_command::unmount::discard(&mount_point, &self.context.seams.clock).await?;
        let path = self.directory.path().to_owned();
        if self.keep {
            let path = self.directory.keep();
            self.context.console.note(&format!("kept {}", path.display()));
            return Ok(());
        }
        self.directory.close().map_err(|error| Failure::local("cannot delete", &path, &error))
    }
}

pub(super) fn demo_failure(message: String) -> Failure {
    Failure::of(ErrorCode::Demo, message)
}

pub(super) fn expect(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(demo_failure(otherwise())) }
}
