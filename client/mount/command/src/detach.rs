//! `dbfs mount --detach`: runs the same command line in a child, and returns when its mount works.
//!
//! Until then the child shares the caller's stdout, stderr and process group, so its messages and Ctrl-C behave as in
//! the foreground. Its stdin is a pipe, into which it writes one byte when it has left the caller.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use cli::options::Environment;
use cli::process::own_program;

use super::args::Args;
use super::{state, system};

/// Set in the environment of the child.
const CHILD: &str = "_DBFS_DETACHED";

/// Whether this process only starts the mount process.
pub fn is_parent(args: &Args, environment: &Environment) -> bool {
    args.detach && environment.get(CHILD).is_none()
}

/// Starts the child with `arguments`. Returns success when its mount works, or else its exit status.
pub fn start_child(arguments: &[OsString]) -> io::Result<ExitCode> {
    let (mut ready, writer) = io::pipe()?;
    system::withhold_descriptors();
    let arguments = arguments.iter().skip(1);
    let mut child = Command::new(own_program()).arg0("dbfs").args(arguments).env(CHILD, "1").stdin(writer).spawn()?;
    if ready.read_exact(&mut [0]).is_ok() {
        return Ok(ExitCode::SUCCESS);
    }
    let status = child.wait()?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).filter(|code| *code != 0);
    code.map(ExitCode::from).ok_or_else(|| io::Error::other(format!("it ended early ({status})")))
}

/// The files that replace the child's standard streams. They are opened before the mount, while a failure is harmless.
pub(super) struct Streams {
    null: File,
    log: File,
}

impl Streams {
    pub(super) fn open(log: &Path) -> io::Result<Self> {
        let null = File::options().read(true).write(true).open("/dev/null")?;
        Ok(Self { null, log: state::private_file().append(true).open(log)? })
    }

    /// Leaves the caller's session and streams, and lets the parent return.
    pub(super) fn leave_caller(self) -> io::Result<()> {
        let mut parent = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        rustix::process::setsid()?;
        system::redirect(libc::STDIN_FILENO, &self.null)?;
        system::redirect(libc::STDOUT_FILENO, &self.null)?;
        system::redirect(libc::STDERR_FILENO, &self.log)?;
        parent.write_all(b"R")
    }
}
