//! Reads from `/proc` what FUSE does not say about a caller: whether a `close` is its last one, which signal has
//! interrupted it, and which process, groups and session it has. A caller outside the mount's PID namespace has the
//! thread id 0, which `/proc` does not have.

use std::io;

use nix::unistd::{Pid, getsid};
use rustix::process::Signal;

use crate::state::reliance::SessionId;

pub(super) fn session_of(thread: u32) -> SessionId {
    let thread = i32::try_from(thread).ok().filter(|thread| *thread != 0);
    let session = thread.and_then(|thread| getsid(Some(Pid::from_raw(thread))).ok());
    session.map_or_else(SessionId::default, |session| SessionId::new(session.as_raw().cast_unsigned()))
}

pub(super) struct Process {
    pub(super) id: u32,
    /// The name of the calling thread, which is that of the program unless the thread has changed it.
    pub(super) name: String,
}

/// `None` if the thread is not visible, or has ended.
pub(super) fn process_of(thread: u32) -> Option<Process> {
    let status = std::fs::read(format!("/proc/{thread}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
    Some(Process { id: field("Tgid:\t")?.parse().ok()?, name: field("Name:\t")?.to_owned() })
}

/// Whether one of `signals` is pending for the thread or its process; `None` if the thread is not visible.
pub(super) fn has_pending_signal(thread: u32, signals: &[Signal]) -> Option<bool> {
    let status = std::fs::read(format!("/proc/{thread}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let masks = status.lines().filter_map(|line| line.strip_prefix("SigPnd:").or(line.strip_prefix("ShdPnd:")));
    let pending = masks.filter_map(|mask| u128::from_str_radix(mask.trim(), 16).ok()).reduce(|all, it| all | it)?;
    Some(signals.iter().any(|signal| pending & (1 << (signal.as_raw() - 1)) != 0))
}

/// Whether `group` is known to be a supplementary group of the thread.
pub(super) fn has_group(thread: u32, group: u32) -> bool {
    let status = std::fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let groups = status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
    groups.split_whitespace().any(|id| id.parse() == Ok(group))
}

/// Whether the thread `thread` is known to have a descriptor of the inode `number`. In doubt it has none, because its
/// last `close` must store the file.
pub(super) fn has_descriptor(thread: u32, number: u64) -> bool {
    let number = number.to_string();
    // Following the links in `fd/` would send a request to this mount, which is waiting for the answer.
    let matches = |entry: io::Result<std::fs::DirEntry>| {
        let text = entry.and_then(|entry| std::fs::read_to_string(entry.path())).unwrap_or_default();
        let inode = text.lines().find_map(|line| line.strip_prefix("ino:"));
        // Linux before 5.14 does not show the inode.
        inode.is_some_and(|inode| inode.trim() == number)
    };
    std::fs::read_dir(format!("/proc/{thread}/fdinfo")).is_ok_and(|mut entries| entries.any(matches))
}
