//! Permission checks for files with secrets: private keys, passwords, login tokens. Code that reads such a file first
//! checks that other users cannot read it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FsWord, StatVfsMountFlags, statfs, statvfs};

use crate::disk::ownership::has_server_group;

/// The mode bit of directories in which only the owner of a file can rename or delete it.
const STICKY: u32 = 0o1000;
/// The `statfs(2)` types of in-memory file systems: tmpfs, ramfs.
const MEMORY_FILE_SYSTEMS: [FsWord; 2] = [0x0102_1994, 0x8584_58f6];

/// Other users can read a file or directory with secrets. The message says how to correct it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("other users can read the secrets in {}{}", path.display(), remedy(path, *mode, *is_read_only))]
pub struct Exposed {
    /// The file or directory.
    pub path: PathBuf,
    /// The permission bits that it should have.
    pub mode: u32,
    /// Whether its mount is read-only, so that the mode cannot be changed there.
    pub is_read_only: bool,
}

fn remedy(path: &Path, mode: u32, is_read_only: bool) -> String {
    if is_read_only {
        return format!(", which is mounted read-only; set mode {mode:o} on the source of the mount");
    }
    format!("; run: chmod {mode:o} {}", path.display())
}

/// Checks that only the owner of `path` can access it. A file owned by root may also be readable by its group, so that
/// root can share it with a server. A directory with the sticky bit passes, because users cannot replace each
/// other's files there. A missing or unreadable file is not an error here: the code that opens the file reports the
/// problem.
///
/// Container platforms mount secrets from memory, read-only, with any mode (Docker: 0444, Kubernetes: 0644, or 0440
/// with an `fsGroup`). These files pass the check, because only the container's processes see the mount and none of
/// them can change the mode.
///
/// # Errors
/// Other users have access.
pub fn check_private(path: &Path) -> Result<(), Exposed> {
    let Ok(metadata) = std::fs::metadata(path) else {
        return Ok(());
    };
    let found = FileAccess {
        is_directory: metadata.is_dir(),
        mode: metadata.mode(),
        is_lent: has_server_group(&metadata) || (metadata.uid() == 0 && !rustix::process::geteuid().is_root()),
        is_read_only: statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)),
        is_in_memory: statfs(path).is_ok_and(|mount| is_in_memory(mount.f_type)),
    };
    match found.is_exposed() {
        true => {
            let (path, mode, is_read_only) = (path.to_owned(), found.private_mode(), found.is_read_only);
            Err(Exposed { path, mode, is_read_only })
        }
        false => Ok(()),
    }
}

/// Checks that other users cannot read the files of a Raft group in `directory`. These files include password hashes
/// and a private key. Access by the Unix group is allowed, because container platforms grant group access to every file
/// of a volume. A directory without a key does not hold a Raft group yet, and passes.
///
/// # Errors
/// Others have access.
pub fn check_private_files(directory: &Path) -> Result<(), Exposed> {
    let Ok(found) = std::fs::metadata(directory) else {
        return Ok(());
    };
    let may_enter = found.mode() & 0o001 != 0 && directory.join("key.pem").exists();
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let is_open =
        |file: std::fs::DirEntry| file.metadata().is_ok_and(|file| file.is_file() && file.mode() & 0o004 != 0);
    if may_enter && files.any(is_open) {
        let mode = found.mode() & 0o770;
        return Err(Exposed { path: directory.to_owned(), mode, is_read_only: false });
    }
    Ok(())
}

/// Whether file systems of this type (`statfs(2)`) live in memory and are lost on reboot.
pub fn is_in_memory(kind: FsWord) -> bool {
    MEMORY_FILE_SYSTEMS.contains(&kind)
}

/// The permissions of a file or directory, and the properties of its mount.
#[derive(Clone, Copy)]
struct FileAccess {
    is_directory: bool,
    mode: u32,
    /// Whether root shares the file with a server. Root must own the file. If this process runs as root, the file's
    /// group must also differ from root's group.
    is_lent: bool,
    is_read_only: bool,
    is_in_memory: bool,
}

impl FileAccess {
    fn is_exposed(self) -> bool {
        let forbidden = match (self.is_directory, self.is_lent) {
            (true, true) => 0o022,
            (false, true) => 0o037,
            (_, false) => 0o077,
        };
        let is_fixed = self.is_directory && self.mode & STICKY != 0;
        let is_mounted_secret = self.is_read_only && self.is_in_memory;
        self.mode & forbidden != 0 && !is_fixed && !is_mounted_secret
    }

    const fn private_mode(self) -> u32 {
        match (self.is_directory, self.is_lent) {
            (true, false) => 0o700,
            (true, true) => 0o750,
            (false, false) => 0o600,
            (false, true) => 0o640,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn path_accessible_to_other_users_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.key");
        std::fs::write(&file, "secret").unwrap();
        let set = |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        for (mode, is_private) in [(0o600, true), (0o400, true), (0o640, false), (0o604, false), (0o620, false)] {
            set(&file, mode);
            assert_eq!(check_private(&file).is_ok(), is_private, "{mode:o}");
        }
        let error = check_private(&file).unwrap_err();
        assert!(error.to_string().ends_with(&format!("run: chmod 600 {}", file.display())), "{error}");
        set(directory.path(), 0o700);
        check_private(directory.path()).unwrap();
        set(directory.path(), 0o755);
        assert_eq!(check_private(directory.path()).unwrap_err().mode, 0o700);
        set(directory.path(), 0o1777);
        check_private(directory.path()).unwrap();
        check_private(&directory.path().join("missing")).unwrap();
    }

    #[test]
    fn secrets_of_container_platforms_pass_and_open_files_do_not() {
        let file =
            FileAccess { is_directory: false, mode: 0o100_444, is_lent: false, is_read_only: true, is_in_memory: true };
        // The modes that Docker uses for root and non-root processes, and that Kubernetes uses with and without an
        // `fsGroup`.
        for mode in [0o444, 0o644, 0o440] {
            for is_lent in [false, true] {
                assert!(!FileAccess { mode, is_lent, ..file }.is_exposed(), "{mode:o}");
            }
        }
        // On a disk, or where the mode can be changed, files with the same modes count as exposed.
        for open in [FileAccess { is_in_memory: false, ..file }, FileAccess { is_read_only: false, ..file }] {
            assert!(open.is_exposed() && FileAccess { is_lent: true, ..open }.is_exposed());
            // Root may share a file through its group.
            assert!(FileAccess { mode: 0o440, ..open }.is_exposed());
            assert!(!FileAccess { mode: 0o440, is_lent: true, ..open }.is_exposed());
        }
        let exposed = Exposed { path: "/run/node.key".into(), mode: 0o600, is_read_only: true };
        assert!(!exposed.to_string().contains("chmod"), "{exposed}");
    }
}
