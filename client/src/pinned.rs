//! Local paths that no symbolic link can redirect, for work in a tree that other users can change.
//!
//! Invariant (P9): below the path that the user has named, no link is followed, whenever it appears. Each directory is
//! opened relative to its parent with `O_NOFOLLOW`, and every operation is relative to the last of these descriptors.
//! Checking a path and then using it would fail, because a link can replace a directory in between. `openat2` would
//! save system calls, but needs Linux 5.6.
//!
//! All functions block on the disk.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, RenameFlags, Timespec, Timestamps, UTIME_OMIT};
use rustix::io::Errno;

const DESCRIPTORS: &str = "/proc/self/fd";
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The payload of the [`io::Error`] of an operation that has met a symbolic link.
#[derive(Debug, thiserror::Error)]
#[error("{link} is a symbolic link, which is not followed")]
pub struct LinkNotFollowed {
    link: PathBuf,
}

impl LinkNotFollowed {
    /// The error for `link`.
    pub fn error(link: &Path) -> io::Error {
        io::Error::other(Self { link: link.to_owned() })
    }

    /// The link that has caused `error`, if any.
    pub fn link_of(error: &io::Error) -> Option<&Path> {
        Some(error.get_ref()?.downcast_ref::<Self>()?.link.as_path())
    }
}

/// A local path, which need not exist. Either the user has named it, and its links are followed. Or it is *pinned*: it
/// holds its parent directory open, and a link at its name is never followed.
#[derive(Clone, Debug)]
pub struct PinnedPath {
    /// `None` for a path that the user has named.
    parent: Option<Arc<File>>,
    path: PathBuf,
}

impl PinnedPath {
    /// A path that the user has named.
    pub fn named(path: impl Into<PathBuf>) -> Self {
        Self { parent: None, path: path.into() }
    }

    /// Pins `path` if it lies below `named`, the path that the user has named. Any other `path` counts as named too.
    ///
    /// # Errors
    /// [`LinkNotFollowed`] for a parent below `named`, or the operating system's error.
    pub fn below(named: &Path, path: &Path) -> io::Result<Self> {
        match path.strip_prefix(named) {
            Ok(relative) if !relative.as_os_str().is_empty() => Self::named(named).join(relative),
            _ => Ok(Self::named(path)),
        }
    }

    /// Pins the path `relative` below this directory.
    ///
    /// # Errors
    /// As for [`PinnedPath::below`]. `relative` must consist only of names.
    pub fn join(&self, relative: impl AsRef<Path>) -> io::Result<Self> {
        let mut at = self.clone();
        for component in relative.as_ref().components() {
            let Component::Normal(name) = component else { return Err(io::ErrorKind::InvalidInput.into()) };
            let parent = at.open(OFlags::PATH | OFlags::DIRECTORY, 0)?;
            at.parent = Some(Arc::new(parent));
            at.path.push(name);
        }
        Ok(at)
    }

    /// The entry `name` in the same directory.
    #[must_use]
    pub fn with_file_name(&self, name: impl AsRef<OsStr>) -> Self {
        Self { parent: self.parent.clone(), path: self.path.with_file_name(name) }
    }

    /// The path as the user knows it, for messages.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn is_pinned(&self) -> bool {
        self.parent.is_some()
    }

    fn directory(&self) -> BorrowedFd<'_> {
        match &self.parent {
            Some(parent) => parent.as_fd(),
            None => CWD,
        }
    }

    /// The path relative to [`PinnedPath::directory`].
    fn name(&self) -> &OsStr {
        if self.is_pinned() { self.path.file_name().unwrap_or_default() } else { self.path.as_os_str() }
    }

    /// `mode` applies to a new file.
    pub(crate) fn open(&self, flags: OFlags, mode: u32) -> io::Result<File> {
        let flags = if self.is_pinned() { flags | OFlags::NOFOLLOW } else { flags };
        match rustix::fs::openat(self.directory(), self.name(), flags | OFlags::CLOEXEC, Mode::from_raw_mode(mode)) {
            Err(Errno::LOOP | Errno::NOTDIR) if self.is_pinned() && self.read_link().is_ok() => {
                Err(LinkNotFollowed::error(&self.path))
            }
            opened => Ok(File::from(opened?)),
        }
    }

    /// Opens the parent directory for a sync.
    pub(crate) fn open_parent(&self) -> io::Result<File> {
        let path = if self.is_pinned() { Path::new(".") } else { common::disk::parent(&self.path) };
        Ok(File::from(rustix::fs::openat(self.directory(), path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?))
    }

    /// Like [`File::open`].
    pub fn open_to_read(&self) -> io::Result<File> {
        self.open(OFlags::RDONLY, 0)
    }

    /// Like [`File::create_new`], with `mode` before the umask.
    pub fn create_new(&self, mode: u32) -> io::Result<File> {
        self.open(OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, mode)
    }

    /// Opens a directory for a listing.
    pub fn open_directory(&self) -> io::Result<PinnedDirectory> {
        let file = self.open(OFlags::RDONLY | OFlags::DIRECTORY, 0)?;
        Ok(PinnedDirectory { file: Arc::new(file), path: self.path.clone() })
    }

    /// Like [`std::fs::metadata`], but a pinned link describes itself.
    pub fn metadata(&self) -> io::Result<Metadata> {
        if self.is_pinned() { self.open(OFlags::PATH, 0)?.metadata() } else { self.path.metadata() }
    }

    /// Like [`std::fs::symlink_metadata`].
    pub fn symlink_metadata(&self) -> io::Result<Metadata> {
        if self.is_pinned() { self.metadata() } else { self.path.symlink_metadata() }
    }

    /// Gives access to the mode and the extended attributes, without the right to read the content.
    ///
    /// # Errors
    /// [`LinkNotFollowed`], or the operating system's error. A pinned path needs `/proc`.
    pub fn inode(&self) -> io::Result<Inode> {
        if !self.is_pinned() {
            return Ok(Inode { metadata: self.path.metadata()?, path: self.path.clone(), _file: None });
        }
        let file = self.open(OFlags::PATH, 0)?;
        let metadata = file.metadata()?;
        if metadata.is_symlink() {
            return Err(LinkNotFollowed::error(&self.path));
        }
        if !Path::new(DESCRIPTORS).is_dir() {
            return Err(io::Error::other("/proc is not mounted"));
        }
        Ok(Inode { metadata, path: format!("{DESCRIPTORS}/{}", file.as_raw_fd()).into(), _file: Some(file) })
    }

    /// Sets the modification time, in nanoseconds since 1970. A pinned link gets the time itself.
    pub fn set_modified(&self, nanos: i64) -> io::Result<()> {
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: Timespec {
                tv_sec: nanos.div_euclid(NANOS_PER_SECOND),
                tv_nsec: nanos.rem_euclid(NANOS_PER_SECOND),
            },
        };
        let flags = if self.is_pinned() { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() };
        Ok(rustix::fs::utimensat(self.directory(), self.name(), &times, flags)?)
    }

    /// Like [`std::fs::create_dir`], with `mode` before the umask.
    pub fn create_directory(&self, mode: u32) -> io::Result<()> {
        Ok(rustix::fs::mkdirat(self.directory(), self.name(), Mode::from_raw_mode(mode))?)
    }

    /// Creates a symbolic link that points to `text`.
    pub fn create_symlink(&self, text: &OsStr) -> io::Result<()> {
        Ok(rustix::fs::symlinkat(text, self.directory(), self.name())?)
    }

    /// Like [`std::fs::read_link`].
    pub fn read_link(&self) -> io::Result<PathBuf> {
        let text = rustix::fs::readlinkat(self.directory(), self.name(), Vec::<u8>::new())?;
        Ok(PathBuf::from(OsString::from_vec(text.into_bytes())))
    }

    /// Gives this file the further name `new`.
    pub fn hard_link(&self, new: &Self) -> io::Result<()> {
        Ok(rustix::fs::linkat(self.directory(), self.name(), new.directory(), new.name(), AtFlags::empty())?)
    }

    /// Does not sync the directory.
    pub(crate) fn rename(&self, to: &Self) -> io::Result<()> {
        Ok(rustix::fs::renameat(self.directory(), self.name(), to.directory(), to.name())?)
    }

    /// Renames a file, unless `to` exists. Does not sync the directory.
    pub fn rename_without_replacing(&self, to: &Self) -> io::Result<()> {
        let flags = RenameFlags::NOREPLACE;
        match rustix::fs::renameat_with(self.directory(), self.name(), to.directory(), to.name(), flags) {
            // NFS lacks the flag.
            Err(Errno::INVAL | Errno::NOSYS) => self.hard_link(to).and_then(|()| self.remove_file()),
            renamed => Ok(renamed?),
        }
    }

    /// Like [`std::fs::remove_file`].
    pub fn remove_file(&self) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(self.directory(), self.name(), AtFlags::empty())?)
    }

    /// Like [`std::fs::remove_dir`].
    pub fn remove_directory(&self) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(self.directory(), self.name(), AtFlags::REMOVEDIR)?)
    }
}

/// A directory that is open for a listing.
#[derive(Debug)]
pub struct PinnedDirectory {
    file: Arc<File>,
    path: PathBuf,
}

impl PinnedDirectory {
    /// Lists the names and their types, without `.` and `..`. A directory can be listed only once.
    pub fn entries(&self) -> io::Result<impl Iterator<Item = io::Result<(OsString, FileType)>>> {
        let describe = move |entry: Result<rustix::fs::DirEntry, Errno>| -> io::Result<(OsString, FileType)> {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let kind = match entry.file_type() {
                FileType::Unknown => {
                    FileType::from_raw_mode(rustix::fs::statat(&*self.file, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode)
                }
                kind => kind,
            };
            Ok((name.to_owned(), kind))
        };
        let all = Dir::new(self.file.try_clone()?)?;
        let is_dot = |entry: &rustix::fs::DirEntry| matches!(entry.file_name().to_bytes(), b"." | b"..");
        Ok(all.filter(move |entry| !entry.as_ref().is_ok_and(is_dot)).map(describe))
    }

    /// Pins a name from [`PinnedDirectory::entries`].
    pub fn entry(&self, name: &OsStr) -> PinnedPath {
        PinnedPath { parent: Some(Arc::clone(&self.file)), path: self.path.join(name) }
    }
}

/// An existing entry that is not a link. The calls for modes and extended attributes need a path, or a descriptor that
/// is open for reading or writing. A pinned entry therefore gets a path in `/proc`, which is independent of its name.
#[derive(Debug)]
pub struct Inode {
    metadata: Metadata,
    path: PathBuf,
    _file: Option<File>,
}

impl Inode {
    /// The metadata at the time of [`PinnedPath::inode`].
    pub const fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The path for system calls that follow links. It is not for messages.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;

    /// Creates `tree/dir/f` and `outside/f`, which contain the names of their top directories.
    pub(crate) fn create_trees() -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        for (directory, content) in [("tree/dir", "tree"), ("outside", "outside")] {
            std::fs::create_dir_all(top.path().join(directory)).unwrap();
            std::fs::write(top.path().join(directory).join("f"), content).unwrap();
        }
        top
    }

    /// Moves `path` to `path.moved`, and puts a link to `target` in its place.
    pub(crate) fn swap_for_link(path: &Path, target: &Path) {
        crate::durable::rename_with(path, &path.with_extension("moved"), false).unwrap();
        std::os::unix::fs::symlink(target, path).unwrap();
    }

    #[test]
    fn link_that_replaces_a_parent_redirects_nothing() {
        let top = create_trees();
        let at = |name: &str| top.path().join(name);
        let file = PinnedPath::below(&at("tree"), &at("tree/dir/f")).unwrap();
        swap_for_link(&at("tree/dir"), &at("outside"));
        assert_eq!(file.path(), at("tree/dir/f"));
        assert_eq!(io::read_to_string(file.open_to_read().unwrap()).unwrap(), "tree");
        file.with_file_name("new").create_new(0o600).unwrap();
        file.with_file_name("sub").create_directory(0o700).unwrap();
        file.with_file_name("link").create_symlink(OsStr::new("f")).unwrap();
        file.with_file_name("new").rename_without_replacing(&file).unwrap_err();
        file.with_file_name("new").rename_without_replacing(&file.with_file_name("renamed")).unwrap();
        file.remove_file().unwrap();
        let names = |directory: &str| {
            let opened = PinnedPath::named(at(directory)).open_directory().unwrap();
            let mut names: Vec<OsString> = opened.entries().unwrap().map(|entry| entry.unwrap().0).collect();
            names.sort();
            names
        };
        assert_eq!(names("tree/dir.moved"), ["link", "renamed", "sub"]);
        assert_eq!(names("outside"), ["f"]);
        let refused = PinnedPath::below(&at("tree"), &at("tree/dir/f")).unwrap_err();
        assert_eq!(LinkNotFollowed::link_of(&refused), Some(at("tree/dir").as_path()));
        assert!(PinnedPath::below(&at("tree/dir"), &at("tree/dir/f")).is_ok(), "a named link was not followed");
        PinnedPath::below(&at("tree"), &at("tree/../outside/f")).unwrap_err();
    }

    #[test]
    fn link_that_replaces_a_file_is_not_followed() {
        let top = create_trees();
        let at = |name: &str| top.path().join(name);
        let attributes = |name: &str| at(name).metadata().map(|found| (found.mode() & 0o777, found.mtime())).unwrap();
        let before = attributes("outside/f");
        let file = PinnedPath::below(&at("tree"), &at("tree/dir/f")).unwrap();
        let inode = file.inode().unwrap();
        swap_for_link(&at("tree/dir/f"), &at("outside/f"));
        std::fs::set_permissions(inode.path(), PermissionsExt::from_mode(0o707)).unwrap();
        file.set_modified(7).unwrap();
        assert_eq!(attributes("tree/dir/f.moved").0, 0o707);
        assert_eq!(attributes("outside/f"), before);
        for refused in [file.open_to_read().unwrap_err(), file.inode().unwrap_err()] {
            assert_eq!(LinkNotFollowed::link_of(&refused), Some(file.path()));
        }
    }
}
