//! Makes all changes below the local destination of a download or a sync.
//!
//! Invariant: a symbolic link below the destination never causes a change outside the destination. Every method checks
//! each component of its path first. The command's own changes cannot invalidate that check, for three reasons. The
//! command calls the methods from one task. It creates links only with [`FollowLinks::Never`]. A link cannot replace
//! the directory of a running download.
//! The invariant may not hold if another process changes the destination at the same time.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::Permissions;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use common::disk::parent;
use parking_lot::Mutex;
use proto::access_rule::local::new_directory_mode;
use proto::error::ErrorCode;
use proto::metadata::{EXECUTABLE, has_executable_bit, with_executable};

use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::destination::DestinationKind;
use crate::transfer::enclosing::Enclosure;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::{attributes, permissions};
use client::download::{FileOptions, Sink, local_access};
use client::durable;

/// The longest chain of links. The kernel has the same limit.
const LINKS_MAX: usize = 40;
/// The start of the name that an entry has while the spelling of its name changes.
pub(crate) const RENAMING_PREFIX: &str = ".dbfs-rename-";
const SETGID: u32 = 0o2000;

/// Which symbolic links below the destination are followed. The destination itself is always followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FollowLinks {
    /// Follows every link. Used when the user downloads one file by name.
    Always,
    /// Follows a link only if its target is within the same downloaded tree.
    WithinTree(DestinationKind),
    /// Follows no link. A downloaded file or link replaces a local link. A local link in place of a directory is an
    /// error.
    Never,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TargetOptions {
    pub(crate) follow: FollowLinks,
    /// Whether entries get exactly their stored modes and ACLs. Otherwise `proto::access_rule` applies.
    pub(crate) preserve: bool,
    pub(crate) fsync: bool,
}

/// The local destination. Paths passed to its methods include the destination as a prefix.
#[derive(Debug)]
pub(crate) struct LocalTarget {
    base: PathBuf,
    options: TargetOptions,
    place: SpoolStorage,
    /// The read-only directories that are temporarily writable.
    read_only: Mutex<Spool<Vec<u8>>>,
}

impl LocalTarget {
    pub(crate) fn new(base: PathBuf, options: TargetOptions, place: &SpoolStorage) -> Self {
        Self { base, options, place: place.clone(), read_only: Mutex::new(Spool::new(place)) }
    }

    /// Creates the copy of a directory with the metadata `stored`, and its parents. An existing one is unchanged.
    pub(crate) fn create_directory(
        &self,
        path: &Path,
        stored: &BTreeMap<String, String>,
        enclosure: Enclosure,
    ) -> Result<(), Failure> {
        self.check_links(path)?;
        if !path.is_dir() && parent(path) != path {
            self.prepare_parent(path)?;
        }
        let created = local_access::create_directory(path, new_directory_mode(stored, !enclosure.withheld));
        match created.map_err(|error| Failure::local("cannot create", path, &error))? {
            true => self.add_read_only(path),
            false => Ok(()),
        }
    }

    /// Prepares the download of a regular file. `usual` is the mode of a new file, before its stored mode narrows it.
    pub(crate) fn sink(&self, path: &Path, usual: u32, has_stored_mode: bool) -> Result<Sink, Failure> {
        self.prepare_parent(path)?;
        let mut file = FileOptions::default();
        file.fsync = self.options.fsync;
        file.follow = self.options.follow != FollowLinks::Never || path == self.base;
        file.mode = usual;
        file.keeps_mode = !(self.options.preserve && has_stored_mode);
        if file.follow {
            self.check_links(path)?;
        }
        Ok(Sink::file_with(path, file))
    }

    /// Creates a link, which atomically replaces a file or link.
    pub(crate) fn create_link(&self, path: &Path, text: &OsStr) -> Result<(), Failure> {
        self.prepare_parent(path)?;
        let temporary = path.with_file_name(format!(".dbfs-link-{}", std::process::id()));
        // A killed process with the same id may have left this name behind.
        let _ = std::fs::remove_file(&temporary);
        let created = std::os::unix::fs::symlink(text, &temporary);
        created.and_then(|()| durable::rename_with(&temporary, path, self.options.fsync)).map_err(|error| {
            let _ = std::fs::remove_file(&temporary);
            Failure::local("cannot create", path, &error)
        })
    }

    /// Renames the entry `old_name` to `path`, where the file system treats both as the same name. Linux ignores such a
    /// rename, so the entry gets a temporary name first.
    pub(crate) fn respell(&self, old_name: &str, path: &Path) -> Result<(), Failure> {
        self.prepare_parent(path)?;
        let old = path.with_file_name(old_name);
        let mut temporary = path.with_file_name(format!("{RENAMING_PREFIX}{}", std::process::id()));
        while temporary.symlink_metadata().is_ok() {
            temporary.as_mut_os_string().push("-");
        }
        let renamed = durable::rename_with(&old, &temporary, false).and_then(|()| {
            durable::rename_with(&temporary, path, self.options.fsync).inspect_err(|_| {
                let _ = durable::rename_with(&temporary, &old, self.options.fsync);
            })
        });
        renamed.map_err(|error| Failure::local("cannot rename", &old, &error))
    }

    /// Sets the modification time of a directory. Does nothing if there is no directory at `path`.
    pub(crate) fn set_directory_time(&self, path: &Path, nanos: i64) -> Result<(), Failure> {
        let differs = |found: std::fs::Metadata| found.is_dir() && attributes::modified_nanos(&found) != Some(nanos);
        if self.check_links(path).is_err() || !path.metadata().is_ok_and(differs) {
            return Ok(());
        }
        // The destination itself may be a link, which the dot resolves.
        set_time(&path.join("."), nanos)
    }

    /// Removes a file, a link or an empty directory.
    pub(crate) fn remove(&self, path: &Path, is_directory: bool) -> Result<(), Failure> {
        self.check_links(parent(path))?;
        self.prepare_change(path, self.options.preserve)?;
        match if is_directory { std::fs::remove_dir(path) } else { std::fs::remove_file(path) } {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::local("cannot delete", path, &error)),
            _ => Ok(()),
        }
    }

    /// Restores the stored time or else the fallback, and with `--preserve` the mode and the ACLs. Follows only the
    /// links that may be followed. Only warns if the time is refused, because that changes neither content nor access.
    pub(crate) fn restore(
        &self,
        console: &Console,
        path: &Path,
        metadata: &BTreeMap<String, String>,
        fallback_nanos: Option<i64>,
    ) -> Result<(), Failure> {
        let is_link = attributes::is_link(metadata) && path.is_symlink();
        if self.check_links(if is_link { parent(path) } else { path }).is_err() {
            return Ok(());
        }
        let timed = match attributes::stored_nanos(metadata).or(fallback_nanos) {
            Some(nanos) if is_link => set_time(path, nanos),
            Some(nanos) => attributes::restore_time(path, nanos),
            None => Ok(()),
        };
        if let Err(failure) = timed {
            console.warn(&failure.message);
        }
        if is_link { Ok(()) } else { self.restore_permissions(console, path, metadata) }
    }

    /// With `--preserve`, gives a file or directory the mode and the ACLs in `metadata`. Only warns if its file system
    /// has no ACLs.
    pub(crate) fn restore_permissions(
        &self,
        console: &Console,
        path: &Path,
        metadata: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        if !self.options.preserve {
            return Ok(());
        }
        self.check_links(path)?;
        let Some(found) = path.metadata().ok().filter(|found| found.is_file() || found.is_dir()) else { return Ok(()) };
        let entries = permissions::of_stored(metadata, found.is_dir());
        let by_flag = with_executable(attributes::mode_of(&found), metadata.contains_key(EXECUTABLE));
        let by_flag = (found.is_file() && has_executable_bit(metadata)).then_some(by_flag);
        let mode = attributes::stored_mode(metadata, found.is_dir()).or(by_flag);
        // Only the owner may set them, even to the same values.
        if permissions::read(path, attributes::mode_of(&found), found.is_dir()).is_ok_and(|local| local == entries) {
            return Ok(());
        }
        let set = mode.map_or(Ok(()), |mode| self.set_mode(path, mode)).and_then(|()| {
            permissions::write_acls(path, &entries)
                .map_err(|error| Failure::local("cannot set the ACL of", path, &error))
        });
        match set {
            Err(failure) if !permissions::has_acls(path) => console.warn(&failure.message),
            set => set?,
        }
        Ok(())
    }

    /// Sets the mode of a file or directory. A directory keeps its local setgid bit, which selects the group of new
    /// files.
    pub(crate) fn set_mode(&self, path: &Path, mode: u32) -> Result<(), Failure> {
        self.check_links(path)?;
        let set = path.metadata().and_then(|found| match found {
            _ if found.is_dir() => chmod(path, mode | (found.mode() & SETGID)),
            _ if found.is_file() => chmod(path, mode),
            _ => Ok(()),
        });
        set.map_err(|error| Failure::local("cannot set the mode of", path, &error))
    }

    /// Makes the temporarily writable directories read-only again.
    pub(crate) fn restore_read_only(&self) -> Result<(), Failure> {
        let directories = std::mem::replace(&mut *self.read_only.lock(), Spool::new(&self.place));
        for directory in directories.reader() {
            let directory = PathBuf::from(OsStr::from_bytes(&directory?));
            if !directory.is_dir() {
                continue;
            }
            self.check_links(&directory)?;
            let restored = local_access::make_read_only(&directory);
            // Some file systems do not support permissions.
            if permissions::has_acls(&directory) {
                restored.map_err(|error| Failure::local("cannot set the mode of", &directory, &error))?;
            }
        }
        Ok(())
    }

    fn prepare_parent(&self, path: &Path) -> Result<(), Failure> {
        self.check_links(parent(path))?;
        if !parent(path).is_dir() {
            self.create_directory(parent(path), &BTreeMap::new(), Enclosure::default())?;
        }
        self.prepare_change(path, self.options.preserve)
    }

    /// Makes the parent of `path` temporarily writable, if an earlier run may have made it read-only.
    pub(crate) fn prepare_change(&self, path: &Path, may_be_read_only: bool) -> Result<(), Failure> {
        let directory = parent(path);
        let is_inside = || directory.starts_with(&self.base) && self.check_links(directory).is_ok();
        if may_be_read_only && is_inside() && local_access::make_writable(directory) {
            self.add_read_only(directory)?;
        }
        Ok(())
    }

    fn add_read_only(&self, directory: &Path) -> Result<(), Failure> {
        self.read_only.lock().push(&directory.as_os_str().as_bytes().to_vec())
    }

    /// Fails if `path`, or a parent below the destination, is a link that must not be followed.
    fn check_links(&self, path: &Path) -> Result<(), Failure> {
        // A path outside `base` is a parent of the destination, and needs no check.
        let Ok(relative) = path.strip_prefix(&self.base) else { return Ok(()) };
        let mut at = self.base.clone();
        for component in relative {
            at.push(component);
            if at.is_symlink() && !self.may_follow(&at, relative) {
                return Err(link_not_followed(&at));
            }
        }
        Ok(())
    }

    fn may_follow(&self, link: &Path, relative: &Path) -> bool {
        let FollowLinks::WithinTree(meaning) = self.options.follow else {
            return self.options.follow == FollowLinks::Always;
        };
        let Ok(mut tree) = self.base.canonicalize() else { return false };
        tree.extend(relative.iter().next().filter(|_| meaning == DestinationKind::Into));
        resolve(link).is_some_and(|resolved| resolved.starts_with(tree))
    }
}

impl Drop for LocalTarget {
    fn drop(&mut self) {
        // Ignore errors: if any directories still need restoring here, the command has already failed.
        let _ = self.restore_read_only();
    }
}

pub(crate) fn link_not_followed(link: &Path) -> Failure {
    let message = format!("{} is a symbolic link that could lead out of the destination", link.display());
    Failure::of(ErrorCode::LocalLink, message)
}

fn set_time(path: &Path, nanos: i64) -> Result<(), Failure> {
    attributes::set_modified(path, nanos).map_err(|error| Failure::local("cannot set the time of", path, &error))
}

fn chmod(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(mode))
}

/// The absolute path that `link` leads to. Only its last component may be missing.
fn resolve(link: &Path) -> Option<PathBuf> {
    let mut at = link.to_owned();
    for _ in 0..LINKS_MAX {
        let Some(name) = at.file_name() else { return at.canonicalize().ok() };
        at = parent(&at).canonicalize().ok()?.join(name);
        match at.read_link() {
            Ok(text) => at = parent(&at).join(text),
            Err(error) => {
                return matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidInput).then_some(at);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::spool::tests::place_in;

    #[test]
    fn respelled_directory_keeps_its_content_and_leftovers_survive() {
        let base = tempfile::tempdir().unwrap();
        let at = |name: &str| base.path().join(name);
        let leftover = at(&format!("{RENAMING_PREFIX}{}", std::process::id()));
        std::fs::create_dir_all(at("dir/sub")).unwrap();
        std::fs::create_dir(&leftover).unwrap();
        let options = TargetOptions { follow: FollowLinks::Never, preserve: false, fsync: false };
        let target = LocalTarget::new(base.path().to_owned(), options, &place_in(base.path()));
        target.respell("dir", &at("Dir")).unwrap();
        assert!(at("Dir/sub").is_dir() && leftover.is_dir());
        assert!(target.respell("Dir", &at(&"x".repeat(300))).is_err());
        assert!(at("Dir/sub").is_dir(), "a failed rename was not undone");
    }
}
