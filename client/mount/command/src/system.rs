//! Requests to the kernel, `fusermount3` and systemd.
#![allow(unsafe_code, reason = "the standard library has no `umount2`, `dup2` or `fcntl`")]

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use common::time::Clock;
use rustix::io::Errno;

use super::table::{Entry, Table};

/// The kernel's default of 128 KiB would split each sequential read into many requests.
const READ_AHEAD_KIB: &str = "1024";
/// The kernel answers at once for a dead mount. A live mount may wait for its servers.
const PROBE_WAIT: Duration = Duration::from_secs(2);

/// What to do with a mount that programs still use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IfBusy {
    /// Fail with [`io::ErrorKind::ResourceBusy`].
    Fail,
    /// Remove it from the directory tree anyway.
    Detach,
}

pub(super) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Unmounts directly if this process may, and otherwise through `fusermount3`.
pub(super) fn unmount(directory: &Path, if_busy: IfBusy) -> io::Result<()> {
    let (flag, option) = if if_busy == IfBusy::Detach { (libc::MNT_DETACH, "-uz") } else { (0, "-u") };
    let path = CString::new(directory.as_os_str().as_bytes())?;
    // SAFETY: `path` ends with NUL and outlives the call.
    match check(unsafe { libc::umount2(path.as_ptr(), flag | libc::UMOUNT_NOFOLLOW) }) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        result => return result,
    }
    let output = run_fusermount(|command| command.args([option, "--"]).arg(directory))?;
    match String::from_utf8_lossy(&output.stderr).trim() {
        _ if output.status.success() => Ok(()),
        message if message.ends_with("busy") => Err(Errno::BUSY.into()),
        message => Err(io::Error::other(message)),
    }
}

/// Removes all DBFS mounts from `directory`, whether they are busy, hung or dead.
pub fn detach_all(directory: &Path) -> io::Result<()> {
    while Table::read()?.find(directory).is_some_and(Entry::is_dbfs) {
        unmount(directory, IfBusy::Detach)?;
    }
    Ok(())
}

/// Runs `fusermount3`, or else its predecessor.
pub(super) fn run_fusermount(arguments: impl Fn(&mut Command) -> &mut Command) -> io::Result<Output> {
    let run = |program| arguments(Command::new(program).env("LC_ALL", "C")).output();
    run("fusermount3").or_else(|_| run("/bin/fusermount3")).or_else(|_| run("fusermount"))
}

/// Whether the process that served the FUSE mount at `directory` is gone.
pub(super) async fn is_dead(directory: &Path, clock: &Clock) -> bool {
    let directory = directory.to_owned();
    let probe = tokio::task::spawn_blocking(move || rustix::fs::statfs(&directory).map(drop));
    matches!(clock.timeout(PROBE_WAIT, probe).await, Some(Ok(Err(Errno::NOTCONN | Errno::CONNABORTED))))
}

/// Only root may do this, and only speed depends on it.
pub(super) fn raise_read_ahead(device: &str) {
    if is_root() {
        std::fs::write(format!("/sys/class/bdi/{device}/read_ahead_kb"), READ_AHEAD_KIB).ok();
    }
}

/// Tells the service manager at `socket` that the mount works. See sd_notify(3).
pub(super) fn notify_ready(socket: &str) -> io::Result<()> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1\n", &address).map(drop)
}

/// Makes the standard stream `stream` refer to `file`.
pub(super) fn redirect(stream: RawFd, file: &File) -> io::Result<()> {
    // SAFETY: `dup2` takes no pointer, and the stream stays open throughout.
    check(unsafe { libc::dup2(file.as_raw_fd(), stream) })
}

/// Keeps the descriptors that this process inherited, except the standard streams, from its children. `close_range`
/// would need Linux 5.11.
pub(super) fn withhold_descriptors() {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let descriptors = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok());
    for descriptor in descriptors.filter(|descriptor| *descriptor > libc::STDERR_FILENO) {
        // SAFETY: F_SETFD takes no pointer and closes nothing.
        unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_descriptor_does_not_reach_a_child() {
        let file = tempfile::tempfile().unwrap();
        rustix::io::fcntl_setfd(&file, rustix::io::FdFlags::empty()).unwrap();
        withhold_descriptors();
        assert_eq!(rustix::io::fcntl_getfd(&file).unwrap(), rustix::io::FdFlags::CLOEXEC);
    }

    #[test]
    fn readiness_reaches_a_named_and_an_abstract_socket() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify").display().to_string();
        let sockets = [
            (path.clone(), UnixDatagram::bind(&path).unwrap()),
            (format!("@{path}"), UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&path).unwrap()).unwrap()),
        ];
        for (name, socket) in sockets {
            notify_ready(&name).unwrap();
            let mut message = [0; 8];
            socket.recv(&mut message).unwrap();
            assert_eq!(&message, b"READY=1\n");
        }
    }
}
