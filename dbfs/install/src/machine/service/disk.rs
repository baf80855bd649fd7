//! Makes a disk usable for the service: gives its directory to the unit's user, and opens the sandbox for it.
//!
//! Each disk has its own drop-in, so adding a disk never changes another one.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use common::disk::{create_directories, write_durably};

use crate::machine::record::DISK_DIRECTORY;

/// The directories that the unit's `ProtectHome` and `PrivateTmp` hide.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
/// The directory in the unit's own `ReadWritePaths`.
const WRITABLE: &str = "/srv/dbfs";

pub(super) struct Disk {
    /// Absolute, and without symbolic links.
    path: PathBuf,
}

impl Disk {
    /// Checks that the service of `user` can take over the directory `given`, which may be missing.
    pub(super) fn check(given: &Path, user: u32) -> Result<Self, Failure> {
        let unreadable = |error: io::Error| Failure::local("cannot read", given, &error);
        let path = resolve(given).map_err(unreadable)?;
        if path.to_str().is_none_or(|text| text.contains(char::is_control)) {
            return Err(Failure::usage(format!("systemd does not accept the path {path:?}"))
                .hint("use a UTF-8 path without control characters"));
        }
        check_visible(given, WRITABLE)?;
        let disk = Self { path };
        if disk.data().is_none() && has_foreign_files(&disk.path, user).map_err(unreadable)? {
            return Err(Failure::usage(format!("{} is not empty, and belongs to another user", given.display()))
                .hint(format!("name an empty or new directory, such as {}", given.join("dbfs").display())));
        }
        Ok(disk)
    }

    /// The directory with the data of a machine, if the disk has one.
    pub(super) fn data(&self) -> Option<PathBuf> {
        Some(self.path.join(DISK_DIRECTORY)).filter(|path| path.symlink_metadata().is_ok_and(|it| it.is_dir()))
    }

    /// Creates the directory if it is missing, and changes its owner unless it has files of others.
    pub(super) fn hand_over(&self, user: u32, group: u32) -> Result<(), Failure> {
        let missing: Vec<&Path> = self.path.ancestors().take_while(|path| !path.exists()).collect();
        for path in missing.into_iter().rev() {
            // Root's umask must not lock the user out of a parent.
            create_directories(path, 0o755)
                .and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755)))
                .map_err(|error| Failure::local("cannot create", path, &error))?;
        }
        let is_own = self.path.metadata().is_ok_and(|metadata| metadata.uid() == user);
        if is_own || has_foreign_files(&self.path, user).unwrap_or(true) {
            return Ok(());
        }
        lchown(&self.path, Some(user), Some(group))
            .map_err(|error| Failure::local("cannot change the owner of", &self.path, &error))
    }

    pub(super) fn write_drop_in(&self, directory: &Path) -> Result<(), Failure> {
        let hash = blake3::hash(self.path.as_os_str().as_bytes()).to_hex();
        let file = directory.join(format!("disk-{:.16}.conf", hash.as_str()));
        create_directories(directory, 0o755)
            .and_then(|()| write_durably(&file, self.drop_in().as_bytes(), 0o644))
            .map_err(|error| Failure::local("cannot write", &file, &error))
    }

    /// `After` waits for a mount that is in progress. `RequiresMountsFor` would also stop the server, and with it the
    /// other disks, when this disk fails.
    fn drop_in(&self) -> String {
        let mounts: Vec<String> =
            self.path.ancestors().filter(|path| path.parent().is_some()).map(mount_unit).collect();
        let ordering = format!("# Written by `dbfs server --service`.\n[Unit]\nAfter={}\n", mounts.join(" "));
        // systemd ignores a missing path, but does not start the unit if a listed path returns I/O errors.
        if self.path.starts_with(WRITABLE) {
            return ordering;
        }
        let quoted = self.path.to_string_lossy().replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
        format!("{ordering}\n[Service]\nReadWritePaths=\"-{quoted}\"\n")
    }
}

/// Fails if the sandbox hides `path`. The hint suggests the directory `instead`.
pub(super) fn check_visible(path: &Path, instead: &str) -> Result<(), Failure> {
    let resolved = resolve(path).unwrap_or_default();
    let Some(hidden) = HIDDEN.iter().find(|hidden| path.starts_with(hidden) || resolved.starts_with(hidden)) else {
        return Ok(());
    };
    let message = format!("the service cannot use {}: its sandbox hides {hidden}", path.display());
    Err(Failure::usage(message).hint(format!("use another path, for example below {instead}")))
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == io::ErrorKind::NotFound => {
            Ok(resolve(parent)?.join(name))
        }
        (resolved, _) => resolved,
    }
}

/// Whether a change of owner would give `user` control of other files, as it would for `--disk /etc`.
fn has_foreign_files(path: &Path, user: u32) -> io::Result<bool> {
    if !path.try_exists()? || path.metadata()?.uid() == user {
        return Ok(false);
    }
    let is_expected = |entry: fs::DirEntry| ["lost+found", DISK_DIRECTORY].iter().any(|it| entry.file_name() == *it);
    Ok(path.read_dir()?.any(|entry| !entry.is_ok_and(is_expected)))
}

/// The unit that would mount `path`. See "String escaping" in systemd.unit(5).
fn mount_unit(path: &Path) -> String {
    let mut name = String::new();
    for &byte in path.as_os_str().as_bytes().iter().skip(1) {
        match byte {
            b'/' => name.push('-'),
            b'.' if !name.is_empty() => name.push('.'),
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b':' | b'_' => name.push(byte.into()),
            _ => name.push_str(&format!("\\x{byte:02x}")),
        }
    }
    name + ".mount"
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER_USER: u32 = u32::MAX - 1;

    #[test]
    fn drop_in_escapes_the_path_and_waits_for_every_parent() {
        let drop_in = Disk { path: r#"/.a-b/ü 5%"\.c"#.into() }.drop_in();
        let lines: Vec<&str> = drop_in.lines().collect();
        assert_eq!(lines[2], r"After=\x2ea\x2db-\xc3\xbc\x205\x25\x22\x5c.c.mount \x2ea\x2db.mount");
        assert_eq!(lines[5], r#"ReadWritePaths="-/.a-b/ü 5%%\"\\.c""#);
    }

    #[test]
    fn disk_that_is_already_writable_is_not_listed_again() {
        let is_listed = |path: &str| Disk { path: path.into() }.drop_in().contains("ReadWritePaths");
        assert!(!is_listed("/srv/dbfs/1") && is_listed("/srv/dbfs1"));
    }

    #[test]
    fn unusable_directories_are_refused() {
        for (path, reason) in [
            ("/etc", "is not empty"),
            ("/etc/passwd", "cannot read"),
            ("/home/no-such-user/disk", "hides /home"),
            ("/etc/../tmp/disk", "hides /tmp"),
            ("/srv/a\nUser=root", "does not accept"),
        ] {
            let failure = Disk::check(Path::new(path), OTHER_USER).err().unwrap();
            assert!(failure.message.contains(reason), "{failure}");
        }
    }

    #[test]
    fn new_file_system_and_own_disk_have_no_foreign_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::create_dir(path.join("lost+found")).unwrap();
        assert!(!has_foreign_files(path, OTHER_USER).unwrap());
        fs::write(path.join("file"), "").unwrap();
        assert!(has_foreign_files(path, OTHER_USER).unwrap());
        assert!(!has_foreign_files(path, path.metadata().unwrap().uid()).unwrap());
    }
}
