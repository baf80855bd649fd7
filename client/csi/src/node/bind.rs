//! Binds a mount to a pod's directory, with the mount API of Linux 5.12.
//!
//! `mount --bind` would bind an empty directory if the mount had just ended. It would also make all targets peers, so
//! that a later mount or unmount at one of them would reach the other pods, including those with read-only access.
#![allow(unsafe_code, reason = "neither the standard library nor rustix has `mount_setattr`")]

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags, statx};

use crate::state::Access;

/// A copy of a mount that is not in the directory tree yet.
pub(super) struct DetachedMount(OwnedFd);

impl DetachedMount {
    /// Fails unless `device` is mounted at `source`. Sends no request to the file system.
    pub(super) fn copy(source: &Path, device: &str, access: Access) -> io::Result<Self> {
        let path = CString::new(source.as_os_str().as_bytes())?;
        let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
        // SAFETY: `path` ends with NUL and outlives the call.
        let descriptor = check(unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) })?;
        // SAFETY: the descriptor is new, and nothing else owns it.
        let copy = Self(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) });
        let found = statx(&copy.0, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?;
        if format!("{}:{}", found.stx_dev_major, found.stx_dev_minor) != device {
            return Err(io::Error::other(format!("the volume is not mounted at {}", source.display())));
        }
        copy.isolate(access)?;
        Ok(copy)
    }

    fn isolate(&self, access: Access) -> io::Result<()> {
        let attributes = libc::mount_attr {
            attr_set: if access == Access::ReadOnly { libc::MOUNT_ATTR_RDONLY } else { 0 },
            attr_clr: 0,
            propagation: libc::MS_PRIVATE,
            userns_fd: 0,
        };
        let mount = self.0.as_raw_fd();
        let size = size_of_val(&attributes);
        // SAFETY: the path ends with NUL, and `attributes` has `size` bytes and outlives the call.
        let result = unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                mount,
                c"".as_ptr(),
                libc::AT_EMPTY_PATH,
                &raw const attributes,
                size,
            )
        };
        check(result).map(drop)
    }

    /// Mounts the copy on top of whatever is at `target`.
    pub(super) fn attach(self, target: &Path) -> io::Result<()> {
        let path = CString::new(target.as_os_str().as_bytes())?;
        let mount = self.0.as_raw_fd();
        let flags = libc::MOVE_MOUNT_F_EMPTY_PATH;
        // SAFETY: both paths end with NUL and outlive the call.
        check(unsafe { libc::syscall(libc::SYS_move_mount, mount, c"".as_ptr(), libc::AT_FDCWD, path.as_ptr(), flags) })
            .map(drop)
    }
}

fn check(result: libc::c_long) -> io::Result<libc::c_long> {
    match io::Error::last_os_error() {
        _ if result >= 0 => Ok(result),
        error if error.raw_os_error() == Some(libc::ENOSYS) => Err(io::Error::other("volumes need Linux 5.12")),
        error => Err(error),
    }
}
