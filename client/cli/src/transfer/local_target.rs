//! Makes all changes below the local destination of a download or a sync.
//!
//! Invariant: a symbolic link below the destination never causes a change outside the destination, even if another
//! process creates the link during the command. Every change goes through a [`PinnedPath`].

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use common::disk::parent;
use parking_lot::Mutex;
use proto::access_rule::local::new_directory_mode;
use proto::error::ErrorCode;
use proto::metadata::{EXECUTABLE, has_executable_bit, recorded_mtime_nanos, with_executable};

use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::destination::DestinationKind;
use crate::transfer::enclosing::Enclosure;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::{attributes, permissions};
use client::download::{FileOptions, Sink, local_access};
use client::durable;
use client::pinned::{Inode, LinkNotFollowed, PinnedPath};

/// The longest chain of links. The kernel has the same limit.
const LINKS_MAX: usize = 40;
/// The start of the name that an entry has while the spelling of its name changes.
pub(crate) const RENAMING_PREFIX: &str = ".dbfs-rename-";
const SETGID: u32 = 0o2000;
const CANNOT_SET_MODE: &str = "cannot set the mode of";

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
        if !self.is_directory(path) && parent(path) != path {
            self.prepare_parent(path)?;
        }
        let mode = new_directory_mode(stored, !enclosure.withheld);
        let created = self.pin(path).and_then(|pinned| match local_access::create_directory(&pinned, mode) {
            Err(_) if pinned.metadata().is_ok_and(|found| found.is_symlink()) => Err(LinkNotFollowed::error(path)),
            created => created,
        });
        match created.map_err(|error| failure("cannot create", path, &error))? {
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
        Ok(Sink::pinned_file(self.pin(path).map_err(|error| failure("cannot write", path, &error))?, file))
    }

    /// Creates a link, which atomically replaces a file or link.
    pub(crate) fn create_link(&self, path: &Path, text: &OsStr) -> Result<(), Failure> {
        self.prepare_parent(path)?;
        let fail = |error: io::Error| failure("cannot create", path, &error);
        let link = PinnedPath::below(&self.base, path).map_err(fail)?;
        let temporary = link.with_file_name(format!(".dbfs-link-{}", std::process::id()));
        // A killed process with the same id may have left this name behind.
        let _ = temporary.remove_file();
        let created = temporary.create_symlink(text);
        created.and_then(|()| durable::rename_pinned(&temporary, &link, self.options.fsync)).map_err(|error| {
            let _ = temporary.remove_file();
            fail(error)
        })
    }

    /// Renames the entry `old_name` to `path`, where the file system treats both as the same name. Linux ignores such a
    /// rename, so the entry gets a temporary name first.
    pub(crate) fn respell(&self, old_name: &str, path: &Path) -> Result<(), Failure> {
        self.prepare_parent(path)?;
        let fail = |error: io::Error| failure("cannot rename", &path.with_file_name(old_name), &error);
        let new = PinnedPath::below(&self.base, path).map_err(fail)?;
        let old = new.with_file_name(old_name);
        let mut name = format!("{RENAMING_PREFIX}{}", std::process::id());
        while new.with_file_name(&name).symlink_metadata().is_ok() {
            name.push('-');
        }
        let temporary = new.with_file_name(name);
        let renamed = durable::rename_pinned(&old, &temporary, false).and_then(|()| {
            durable::rename_pinned(&temporary, &new, self.options.fsync).inspect_err(|_| {
                let _ = durable::rename_pinned(&temporary, &old, self.options.fsync);
            })
        });
        renamed.map_err(fail)
    }

    /// Sets the modification time of a directory. Does nothing if there is no directory at `path`.
    pub(crate) fn set_directory_time(&self, path: &Path, nanos: i64) -> Result<(), Failure> {
        let differs = |found: &Metadata| found.is_dir() && attributes::modified_nanos(found) != Some(nanos);
        set_time_if(path, self.pin(path), nanos, differs)
    }

    /// Removes a file, a link or an empty directory.
    pub(crate) fn remove(&self, path: &Path, is_directory: bool) -> Result<(), Failure> {
        self.prepare_change(path, self.options.preserve)?;
        let remove = if is_directory { PinnedPath::remove_directory } else { PinnedPath::remove_file };
        match PinnedPath::below(&self.base, path).and_then(|pinned| remove(&pinned)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failure("cannot delete", path, &error)),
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
        let is_link = attributes::is_link(metadata);
        let is_copy = |found: &Metadata| found.is_file() || found.is_dir() || (is_link && found.is_symlink());
        if let Some(nanos) = recorded_mtime_nanos(metadata).or(fallback_nanos)
            && let Err(failure) = set_time_if(path, self.pin(path), nanos, is_copy)
        {
            console.warn(&failure.message);
        }
        match self.restore_permissions(console, path, metadata) {
            Err(failure) if failure.code == ErrorCode::LocalLink => Ok(()),
            restored => restored,
        }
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
        let inode = match self.inode(path) {
            Ok(inode) if inode.metadata().is_file() || inode.metadata().is_dir() => inode,
            Err(error) if !is_missing(&error) => return Err(failure(CANNOT_SET_MODE, path, &error)),
            _ => return Ok(()),
        };
        let found = inode.metadata();
        let entries = permissions::of_stored(metadata, found.is_dir());
        let by_flag = with_executable(attributes::mode_of(found), metadata.contains_key(EXECUTABLE));
        let by_flag = (found.is_file() && has_executable_bit(metadata)).then_some(by_flag);
        let mode = attributes::stored_mode(metadata, found.is_dir()).or(by_flag);
        // Only the owner may set them, even to the same values.
        let local = permissions::read(inode.path(), attributes::mode_of(found), found.is_dir());
        if local.is_ok_and(|local| local == entries) {
            return Ok(());
        }
        let set = mode.map_or(Ok(()), |mode| set_mode(&inode, path, mode)).and_then(|()| {
            permissions::write_acls(inode.path(), &entries)
                .map_err(|error| Failure::local("cannot set the ACL of", path, &error))
        });
        warn_if_without_acls(console, &inode, set)
    }

    /// Passes the mode of a file or directory through `change`. Only warns if its file system has no ACLs.
    pub(crate) fn change_mode(
        &self,
        console: &Console,
        path: &Path,
        change: impl FnOnce(u32) -> u32,
    ) -> Result<(), Failure> {
        let inode = self.inode(path).map_err(|error| failure(CANNOT_SET_MODE, path, &error))?;
        warn_if_without_acls(console, &inode, set_mode(&inode, path, change(attributes::mode_of(inode.metadata()))))
    }

    /// Makes the temporarily writable directories read-only again.
    pub(crate) fn restore_read_only(&self) -> Result<(), Failure> {
        let directories = std::mem::replace(&mut *self.read_only.lock(), Spool::new(&self.place));
        for directory in directories.reader() {
            let directory = PathBuf::from(OsStr::from_bytes(&directory?));
            let fail = |error: io::Error| failure(CANNOT_SET_MODE, &directory, &error);
            let inode = match self.inode(&directory) {
                Err(error) if is_absent(&error) => continue,
                inode => inode.map_err(fail)?,
            };
            let restored = local_access::make_read_only(&inode);
            // Some file systems do not support permissions.
            if permissions::has_acls(inode.path()) {
                restored.map_err(fail)?;
            }
        }
        Ok(())
    }

    fn prepare_parent(&self, path: &Path) -> Result<(), Failure> {
        if !self.is_directory(parent(path)) {
            self.create_directory(parent(path), &BTreeMap::new(), Enclosure::default())?;
        }
        self.prepare_change(path, self.options.preserve)
    }

    /// Makes the parent of `path` temporarily writable, if an earlier run may have made it read-only.
    pub(crate) fn prepare_change(&self, path: &Path, may_be_read_only: bool) -> Result<(), Failure> {
        let directory = parent(path);
        if may_be_read_only
            && directory.starts_with(&self.base)
            && self.pin(directory).is_ok_and(|pinned| local_access::make_writable(&pinned))
        {
            self.add_read_only(directory)?;
        }
        Ok(())
    }

    fn add_read_only(&self, directory: &Path) -> Result<(), Failure> {
        self.read_only.lock().push(&directory.as_os_str().as_bytes().to_vec())
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.pin(path).and_then(|pinned| pinned.metadata()).is_ok_and(|found| found.is_dir())
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        self.pin(path)?.inode()
    }

    /// Pins the entry that `path` leads to through the links that may be followed.
    fn pin(&self, path: &Path) -> io::Result<PinnedPath> {
        match self.options.follow {
            FollowLinks::Always => Ok(PinnedPath::named(path)),
            FollowLinks::Never => PinnedPath::below(&self.base, path),
            FollowLinks::WithinTree(meaning) => self.pin_within_tree(path, meaning),
        }
    }

    /// Replaces each link in `path` by the path of its target. That path may be out of date, but it is pinned like any
    /// other, and so cannot lead out of the tree.
    fn pin_within_tree(&self, path: &Path, meaning: DestinationKind) -> io::Result<PinnedPath> {
        let top = path.strip_prefix(&self.base).ok().and_then(|relative| relative.iter().next());
        let tree = top.filter(|_| meaning == DestinationKind::Into).unwrap_or_default();
        let mut at = path.to_owned();
        for _ in 0..LINKS_MAX {
            let link = match PinnedPath::below(&self.base, &at) {
                Ok(pinned) if pinned.metadata().is_ok_and(|found| found.is_symlink()) => at.clone(),
                Ok(pinned) => return Ok(pinned),
                Err(error) => LinkNotFollowed::link_of(&error).map(Path::to_owned).ok_or(error)?,
            };
            let target = self.relative_target(&link).filter(|target| target.starts_with(tree));
            let mut next = self.base.join(target.ok_or_else(|| LinkNotFollowed::error(&link))?);
            next.extend(at.components().skip(link.components().count()));
            at = next;
        }
        Err(rustix::io::Errno::LOOP.into())
    }

    /// The path that `link` leads to, relative to the destination; `None` if it is outside.
    fn relative_target(&self, link: &Path) -> Option<PathBuf> {
        resolve(link)?.strip_prefix(self.base.canonicalize().ok()?).ok().map(Path::to_owned)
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

/// Sets the modification time of the entry `pinned`, if it exists and is accepted by `applies`. A failure names `path`.
pub fn set_time_if(
    path: &Path,
    pinned: io::Result<PinnedPath>,
    nanos: i64,
    applies: impl FnOnce(&Metadata) -> bool,
) -> Result<(), Failure> {
    let set = pinned.and_then(|pinned| match applies(&pinned.metadata()?) {
        true => pinned.set_modified(nanos),
        false => Ok(()),
    });
    match set {
        Err(error) if !is_absent(&error) => Err(failure("cannot set the time of", path, &error)),
        _ => Ok(()),
    }
}

fn failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    LinkNotFollowed::link_of(error).map_or_else(|| Failure::local(action, path, error), link_not_followed)
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Whether an entry is missing, or lies behind a link.
fn is_absent(error: &io::Error) -> bool {
    is_missing(error) || LinkNotFollowed::link_of(error).is_some()
}

/// Sets the mode of the file or directory at `path`. A directory keeps its local setgid bit, which selects the group of
/// new files.
fn set_mode(inode: &Inode, path: &Path, mode: u32) -> Result<(), Failure> {
    let set = match inode.metadata() {
        found if found.is_dir() => local_access::chmod(inode, mode | (found.mode() & SETGID)),
        found if found.is_file() => local_access::chmod(inode, mode),
        _ => Ok(()),
    };
    set.map_err(|error| Failure::local(CANNOT_SET_MODE, path, &error))
}

fn warn_if_without_acls(console: &Console, inode: &Inode, set: Result<(), Failure>) -> Result<(), Failure> {
    match set {
        Err(failure) if !permissions::has_acls(inode.path()) => console.warn(&failure.message),
        set => set?,
    }
    Ok(())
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

    fn target_at(base: &Path, follow: FollowLinks) -> LocalTarget {
        LocalTarget::new(base.to_owned(), TargetOptions { follow, preserve: false, fsync: false }, &place_in(base))
    }

    #[test]
    fn link_that_appears_between_reading_and_setting_a_mode_is_not_followed() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        let mode = |name: &str| at(name).metadata().unwrap().mode() & 0o777;
        std::fs::create_dir_all(at("tree/dir/sub")).unwrap();
        std::fs::create_dir_all(at("outside/sub")).unwrap();
        let before = mode("outside/sub");
        let target = target_at(&at("tree"), FollowLinks::Never);
        let swap = |_: u32| {
            durable::rename_with(&at("tree/dir"), &at("tree/moved"), false).unwrap();
            std::os::unix::fs::symlink(at("outside"), at("tree/dir")).unwrap();
            0o707
        };
        target.change_mode(&Console::discarding(false), &at("tree/dir/sub"), swap).unwrap();
        assert_eq!((mode("tree/moved/sub"), mode("outside/sub")), (0o707, before));
        for refused in [
            target.remove(&at("tree/dir/sub"), true),
            target.respell("sub", &at("tree/dir/Sub")),
            target.create_link(&at("tree/dir/link"), OsStr::new("sub")),
            target.create_directory(&at("tree/dir/new/er"), &BTreeMap::new(), Enclosure::default()),
            target.sink(&at("tree/dir/f"), 0o666, false).map(drop),
        ] {
            assert_eq!(refused, Err(link_not_followed(&at("tree/dir"))));
        }
        assert!(at("outside/sub").is_dir() && std::fs::read_dir(at("outside")).unwrap().count() == 1);
    }

    #[test]
    fn link_is_followed_only_within_the_downloaded_tree() {
        let base = tempfile::tempdir().unwrap();
        let at = |name: &str| base.path().join(name);
        std::fs::create_dir_all(at("tree/real")).unwrap();
        for (text, link) in [("real", "tree/dir"), ("../other", "tree/real/f"), ("..", "tree/up")] {
            std::os::unix::fs::symlink(text, at(link)).unwrap();
        }
        let target = target_at(base.path(), FollowLinks::WithinTree(DestinationKind::Into));
        assert_eq!(target.pin(&at("tree/dir/f")).unwrap().path(), at("tree/other"));
        assert_eq!(target.sink(&at("tree/up/f"), 0o666, false).unwrap_err(), link_not_followed(&at("tree/up")));
    }

    #[test]
    fn respelled_directory_keeps_its_content_and_leftovers_survive() {
        let base = tempfile::tempdir().unwrap();
        let at = |name: &str| base.path().join(name);
        let leftover = at(&format!("{RENAMING_PREFIX}{}", std::process::id()));
        std::fs::create_dir_all(at("dir/sub")).unwrap();
        std::fs::create_dir(&leftover).unwrap();
        let target = target_at(base.path(), FollowLinks::Never);
        target.respell("dir", &at("Dir")).unwrap();
        assert!(at("Dir/sub").is_dir() && leftover.is_dir());
        assert!(target.respell("Dir", &at(&"x".repeat(300))).is_err());
        assert!(at("Dir/sub").is_dir(), "a failed rename was not undone");
    }
}
