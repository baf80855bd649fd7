//! Checks the mount point and this machine's FUSE setup before anything is registered with the servers.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use rustix::fs::{Access, access};

use super::system::{self, IfBusy};
use super::table;

const DEVICE: &str = "/dev/fuse";
const FUSE_CONFIG: &str = "/etc/fuse.conf";
const CAP_SYS_ADMIN: u64 = 1 << 21;

pub(super) fn cannot(verb: &str, directory: &Path, reason: impl std::fmt::Display) -> Failure {
    let directory = directory.display().to_string();
    Failure::of(ErrorCode::Mount, format!("cannot {verb} {directory}: {reason}")).at(&directory)
}

/// Returns the real path of the mount point. Removes a dead DBFS mount from it.
pub(super) async fn prepare_mount_point(context: &Context, given: &Path) -> Result<PathBuf, Failure> {
    let refuse = |reason: &str| cannot("mount at", given, reason);
    let unusable = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => refuse("it does not exist").hint("create the directory first"),
        _ => refuse(&error.to_string()),
    };
    let directory = table::resolve(given).map_err(unusable)?;
    // An automount point is meant to be mounted over.
    while let Some(entry) = table::find(&directory)?.filter(|entry| entry.kind != "autofs") {
        if !entry.is_dbfs() {
            return Err(refuse(&format!("it is already a mount point, of type {}", entry.kind))
                .hint("unmount it, or use a directory below it"));
        }
        if !system::is_dead(&directory, &context.seams.clock).await {
            return Err(refuse(&format!("{} is already mounted there", entry.source))
                .hint(format!("`dbfs unmount {}` unmounts it", given.display())));
        }
        system::unmount(&directory, IfBusy::Detach)
            .map_err(|error| cannot("remove the dead mount at", given, error))?;
        context.console.note(&format!("removed a dead mount from {}", directory.display()));
    }
    if !directory.metadata().map_err(unusable)?.is_dir() {
        return Err(refuse("it is not a directory").hint("name a directory, preferably an empty one"));
    }
    if !system::is_root() && access(&directory, Access::WRITE_OK).is_err() {
        return Err(refuse("you may not write to it").hint("use a directory that you own"));
    }
    Ok(directory)
}

/// Fails if this user cannot mount a FUSE file system on this machine.
pub fn check_fuse(allow_other: bool) -> Result<(), Failure> {
    let refuse = |message: String, hint: &str| Err(Failure::of(ErrorCode::Mount, message).hint(hint));
    if let Err(error) = std::fs::File::options().read(true).write(true).open(DEVICE) {
        let hint = match error.kind() {
            ErrorKind::PermissionDenied if !system::is_root() => {
                "run as root, or ask for access: `chmod 666 /dev/fuse`"
            }
            _ => "run `modprobe fuse`; a container needs `--device /dev/fuse --cap-add SYS_ADMIN`",
        };
        return refuse(format!("FUSE is unavailable: cannot open {DEVICE}: {error}"), hint);
    }
    if !may_gain_admin_capability() {
        let message = "FUSE is unavailable: this process cannot gain the capability SYS_ADMIN";
        return refuse(message.to_owned(), "a container needs `--cap-add SYS_ADMIN`");
    }
    if system::is_root() {
        return Ok(());
    }
    if system::run_fusermount(|command| command.arg("-V")).is_err() {
        let message = "FUSE is unavailable: fusermount3 is not installed";
        return refuse(message.to_owned(), "install the package fuse3, or run as root");
    }
    // If only root may read the file, `fusermount3` decides.
    let is_allowed = match std::fs::read_to_string(FUSE_CONFIG) {
        Ok(config) => config.lines().any(|line| line.trim_start().starts_with("user_allow_other")),
        Err(error) => error.kind() != ErrorKind::NotFound,
    };
    if allow_other && !is_allowed {
        let message = format!("--allow-other needs the line user_allow_other in {FUSE_CONFIG}");
        return refuse(message, "add the line, or run as root");
    }
    Ok(())
}

/// Without the capability in the bounding set, neither root nor `fusermount3` can mount.
fn may_gain_admin_capability() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let set = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    set.is_none_or(|set| set & CAP_SYS_ADMIN != 0)
}
