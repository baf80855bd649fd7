//! Identifies processes by id and start time, so that a signal never reaches another process that got the same id
//! later.
//!
//! Invariant: a signal is sent through a pidfd that was opened before the process's start time was checked. The kernel
//! keeps a pidfd bound to one process. Without pidfds, the signal goes to the id right after the same check.

use std::path::Path;

use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use crate::output::failure::Exit;

/// Identifies one process. Pids are reused, but pid, start time and boot id together are unique.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub pid: u32,
    /// The start time, in clock ticks since the machine booted.
    started: u64,
    /// The boot id of the machine.
    boot: String,
}

impl Identity {
    /// Returns `None` if no process `pid` runs.
    pub fn from_pid(pid: u32) -> Option<Self> {
        Some(Self { pid, started: start_ticks(pid)?, boot: boot_id() })
    }

    pub fn own() -> Option<Self> {
        Self::from_pid(std::process::id())
    }

    /// Whether the process still runs. A zombie does not count as running.
    pub fn is_running(&self) -> bool {
        Self::from_pid(self.pid).as_ref() == Some(self)
    }

    /// Sends `signal` if the process is still running. Returns whether it was sent.
    pub fn signal(&self, signal: Signal) -> bool {
        let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw) else {
            return false;
        };
        let send = |descriptor| self.is_running() && pidfd_send_signal(descriptor, signal).is_ok();
        // Linux before 5.3 has no pidfds, and a seccomp filter may refuse either call with any error.
        pidfd_open(pid, PidfdFlags::empty()).is_ok_and(send) || (self.is_running() && kill_process(pid, signal).is_ok())
    }
}

/// The start time of `pid` in clock ticks, or `None` if the process does not exist or is a zombie. While a process
/// exits, its first thread may be a zombie while another thread still holds the ports and the data directory. Such a
/// process counts as running.
fn start_ticks(pid: u32) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name of the command, in parentheses, may contain spaces and parentheses itself.
    let (_, rest) = text.rsplit_once(") ")?;
    let mut fields = rest.split(' ');
    let state = fields.next()?;
    let threads = || std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    if matches!(state, "Z" | "X") && threads() <= 1 {
        return None;
    }
    fields.nth(18)?.parse().ok()
}

fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|text| text.trim().to_owned()).unwrap_or_default()
}

/// Whether a process has locked `path`, as a node does with its disks and a mount with its record.
pub fn is_locked(path: &Path) -> bool {
    std::fs::File::open(path).is_ok_and(|opened| opened.try_lock().is_err())
}

/// The path of the running program. The path stays valid after an upgrade has replaced the file.
pub fn own_program() -> &'static str {
    "/proc/self/exe"
}

/// Ends this process with the exit code of an interruption, without any cleanup.
#[allow(clippy::disallowed_methods, reason = "a second signal, or an orphan that does not stop, needs an exit at once")]
pub fn exit_immediately() -> ! {
    std::process::exit(Exit::Interrupted.number().into())
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn another_process_with_the_same_id_gets_no_signal() {
        let mut child = Command::new("sleep").arg("60").stdin(Stdio::null()).spawn().unwrap();
        let own = Identity::from_pid(child.id()).unwrap();
        assert!(own.is_running());
        let older = Identity { started: own.started - 1, ..own.clone() };
        let of_another_boot = Identity { boot: "other".to_owned(), ..own.clone() };
        assert!(!older.signal(Signal::KILL) && !of_another_boot.signal(Signal::KILL));
        assert_eq!(child.try_wait().unwrap(), None);
        assert!(own.signal(Signal::KILL));
        child.wait().unwrap();
        assert!(!own.is_running() && !own.signal(Signal::KILL));
    }
}
