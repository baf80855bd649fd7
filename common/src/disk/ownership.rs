//! Chooses the owner, group and mode of the files that DBFS replaces or creates, so that a command run by root does not
//! lock a server or a user out of their own files.
//!
//! A replaced file keeps its owner, group and mode. A file or directory that root creates in another user's directory
//! belongs to that user. Invariant (P9): a file with secrets never becomes readable by all users. In a public directory
//! such as `/tmp`, no owner, group or mode is inherited, because any user could have planted a file there.

use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags, open, openat};
use rustix::process::geteuid;

/// The mode bits of a directory such as `/tmp`: sticky, and writable by all users.
const PUBLIC: u32 = 0o1002;

/// Sets the owner, group and mode of the empty `file`, which will be renamed to `path` in `directory`. `mode` is the
/// mode for a new file.
pub(super) fn set_owner_and_mode(file: &File, path: &Path, directory: &Path, mode: u32) -> io::Result<()> {
    let directory = directory.metadata()?;
    if directory.mode() & PUBLIC == PUBLIC {
        return Ok(());
    }
    let result = match path.metadata().ok().filter(Metadata::is_file) {
        Some(old) => {
            // If root owns a private file and has assigned it to a server's group, that group keeps its read access.
            // Other private files get no group access beyond `mode`.
            let group = if has_server_group(&old) { 0o040 } else { 0 };
            let allowed = if mode & 0o004 == 0 { 0o700 | group | mode } else { 0o777 };
            copy_owner(file, &old).and_then(|()| set_mode(file, old.mode() & allowed))
        }
        None if !geteuid().is_root() => Ok(()),
        // Sets the mode explicitly, so that the umask does not remove the group's access.
        None if is_shared(&directory) => copy_owner(file, &directory).and_then(|()| set_mode(file, mode)),
        None if directory.uid() == 0 => Ok(()),
        None => copy_owner(file, &directory),
    };
    warn_if_refused(result, path)
}

/// Runs `create`, which creates `directory` and its missing parents. If root creates them in another user's directory,
/// makes that user their owner.
///
/// # Errors
/// The error of `create`, or the operating system's error.
pub fn create_inheriting(directory: &Path, create: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if !geteuid().is_root() {
        return create();
    }
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = directory.ancestors().take_while(is_missing).collect();
    create()?;
    // The other user could replace a path with a link, so the owner is changed through file descriptors.
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    for path in missing.into_iter().rev().filter(|path| path.file_name().is_some()) {
        let created = File::from(open(path, flags, Mode::empty())?);
        let parent = File::from(openat(&created, "..", flags, Mode::empty())?).metadata()?;
        if belongs_to_other_user(&parent) {
            warn_if_refused(copy_owner(&created, &parent), path)?;
        }
    }
    Ok(())
}

/// If this process runs as root, gives `file` the same owner as `directory`. The caller must have just created `file`
/// exclusively in that directory.
///
/// # Errors
/// The operating system's error.
pub fn inherit(file: &File, directory: &Path) -> io::Result<()> {
    let found = directory.metadata()?;
    if geteuid().is_root() && belongs_to_other_user(&found) {
        return warn_if_refused(copy_owner(file, &found), directory);
    }
    Ok(())
}

/// Whether root owns `directory` and lets one other group read it. Root can share identity files with a server this
/// way.
pub fn is_shared_by_root(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|found| is_shared(&found))
}

/// A warning if this process runs as root and `directory` belongs to another user. That user could not read the
/// databases, chunks and logs that the server creates, because root would own them.
pub fn root_warning(directory: &Path) -> Option<String> {
    let found = directory.metadata().ok().filter(|found| geteuid().is_root() && belongs_to_other_user(found))?;
    let (user, group, path) = (found.uid(), found.gid(), directory.display());
    Some(format!(
        "{path} belongs to user {user}, who cannot read the files that a server run by root creates; before that user \
         runs it again: chown -R {user}:{group} {path}"
    ))
}

fn belongs_to_other_user(directory: &Metadata) -> bool {
    directory.uid() != 0 && directory.mode() & PUBLIC != PUBLIC
}

/// Whether root owns the entry and has assigned it to a group other than root's.
pub(crate) fn has_server_group(entry: &Metadata) -> bool {
    entry.uid() == 0 && entry.gid() != 0
}

fn is_shared(directory: &Metadata) -> bool {
    has_server_group(directory) && directory.mode() & 0o077 == 0o050
}

fn copy_owner(file: &File, from: &Metadata) -> io::Result<()> {
    let own = file.metadata()?;
    if (own.uid(), own.gid()) == (from.uid(), from.gid()) {
        return Ok(());
    }
    fchown(file, Some(from.uid()), Some(from.gid()))
}

fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    if file.metadata()?.mode() & 0o777 == mode {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode))
}

/// Turns a refused change of owner or mode into a warning. Only root may change an owner, and some containers and file
/// systems refuse even root. The write must still continue, because a server must be able to replace the files that
/// another user left in its directory.
fn warn_if_refused(result: io::Result<()>, path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match result {
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => {
            tracing::warn!(path = %path.display(), %error, "cannot keep the owner, group and mode of a file");
            Ok(())
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;
    use crate::disk::write_durably;
    use crate::tls::{Authority, CertificateContent, Identity, Role};

    const SERVER: u32 = 999;

    fn set_access(path: &Path, (user, group, mode): (u32, u32, u32)) {
        chown(path, Some(user), Some(group)).unwrap();
        std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    fn access(path: &Path) -> (u32, u32, u32) {
        let found = path.metadata().unwrap();
        (found.uid(), found.gid(), found.mode() & 0o777)
    }

    /// Creates a temporary directory. Returns `None` and skips the test unless the process runs as root.
    fn tempdir_if_root() -> Option<tempfile::TempDir> {
        if !geteuid().is_root() {
            dbfs_tests::skip("changing the owner of a file needs root");
            return None;
        }
        Some(tempfile::tempdir().unwrap())
    }

    #[test]
    fn replaced_file_keeps_its_mode_unless_that_exposes_a_secret() {
        let directory = tempfile::tempdir().unwrap();
        let (file, other) = (directory.path().join("file"), directory.path().join("other"));
        std::fs::write(&other, "other").unwrap();
        write_durably(&file, b"old", 0o600).unwrap();
        for (old, mode, new) in [(0o640, 0o644, 0o640), (0o400, 0o600, 0o400), (0o604, 0o600, 0o600)] {
            std::fs::set_permissions(&file, Permissions::from_mode(old)).unwrap();
            // A leftover temporary file is not reused.
            symlink(&other, directory.path().join("file.new")).unwrap();
            write_durably(&file, b"new", mode).unwrap();
            assert_eq!(access(&file).2, new, "{old:o}");
        }
        assert_eq!(std::fs::read(&other).unwrap(), b"other");
    }

    #[test]
    fn identity_that_root_issues_and_renews_belongs_to_the_server() {
        let Some(place) = tempdir_if_root() else { return };
        let authority = Authority::open_or_create(place.path()).unwrap();
        let content = CertificateContent::new(Role::Supernode, &[]);
        let (home, shared) = (place.path().join("home"), place.path().join("shared"));
        for (directory, wanted) in [(&home, (SERVER, SERVER, 0o700)), (&shared, (0, SERVER, 0o750))] {
            std::fs::create_dir(directory).unwrap();
            set_access(directory, wanted);
        }
        let own = home.join("s1/identity");
        for (identity, key) in [(&own, (SERVER, SERVER, 0o600)), (&shared, (0, SERVER, 0o640))] {
            authority.issue_with(&content, false, identity).unwrap();
            assert_eq!(access(&identity.join("node.key")), key);
            set_access(&identity.join("node.pem"), (7, 8, 0o444));
            authority.issue_with(&content, true, identity).unwrap();
            assert_eq!(access(&identity.join("node.key")), key);
            assert_eq!(access(&identity.join("node.pem")), (7, 8, 0o444));
            Identity::load(identity).unwrap();
        }
        assert_eq!([access(&home.join("s1")), access(&own)], [(SERVER, SERVER, 0o700); 2]);
        assert!(root_warning(&home).is_some() && root_warning(&shared).is_none());
    }

    #[test]
    fn file_prepared_in_a_public_directory_gets_no_secret() {
        let Some(place) = tempdir_if_root() else { return };
        set_access(place.path(), (0, 0, 0o1777));
        let file = place.path().join("password");
        std::fs::write(&file, "").unwrap();
        set_access(&file, (SERVER, SERVER, 0o600));
        write_durably(&file, b"secret", 0o600).unwrap();
        assert_eq!(access(&file).0, 0);
    }
}
