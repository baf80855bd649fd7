//! Walks local trees: selects the files for an upload of a directory, and derives their remote names.
//!
//! Invariant (P10): memory use does not depend on the size of the tree or of any directory. A spool holds the
//! directories that are still to be read, and a sorter sorts the names of one directory.
//!
//! Invariant (P9): without [`Links::Follow`], the walk stays in its tree, even if a link replaces a directory.

use proto::error::ErrorCode;
use std::fs::Metadata;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use client::pinned::{PinnedDirectory, PinnedPath};
use prost::{Enumeration, Message};
use rustix::fs::FileType;

use crate::output::failure::Failure;
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::glob::Selection;
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::{Spool, SpoolStorage};

/// The hint for a local path that is not valid as a remote path.
pub(crate) const RENAME_HINT: &str = "rename the local files whose names are not valid remote names";

/// An entry that the walk found.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LocalEntry {
    /// The index of the tree. The caller sets it, not the walk.
    #[prost(uint32, tag = "1")]
    pub(crate) root: u32,
    #[prost(enumeration = "Kind", tag = "2")]
    pub(crate) kind: i32,
    /// The path relative to the root of the walk, with slashes; empty for the root itself.
    #[prost(string, tag = "3")]
    pub(crate) relative: String,
    /// The length of a file, if known.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) size: Option<u64>,
    /// Why the entry cannot be uploaded.
    #[prost(string, tag = "5")]
    pub(crate) problem: String,
    #[prost(int64, optional, tag = "6")]
    pub(crate) modified_nanos: Option<i64>,
    /// See [`attributes::mode_of`].
    #[prost(uint32, tag = "7")]
    pub(crate) mode: u32,
    /// 0 if unknown.
    #[prost(uint64, tag = "8")]
    pub(crate) inode: u64,
    /// The change time.
    #[prost(int64, optional, tag = "9")]
    pub(crate) changed_nanos: Option<i64>,
    #[prost(enumeration = "LeftOut", tag = "10")]
    pub(crate) left_out: i32,
}

/// The kind of an entry that the walk found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
pub(crate) enum Kind {
    /// A regular file that the selection includes.
    File = 0,
    /// A directory without any selected entry. Not reported if the selection has includes.
    EmptyDirectory = 1,
    /// An entry whose name is not valid as a remote name.
    Unnameable = 2,
    /// An entry that the local file system refuses to read.
    Unreadable = 3,
    /// A symbolic link that the selection includes. Reported only with [`Links::Keep`].
    Link = 4,
    /// Any directory that is not excluded. Reported only with [`Walk::reports_all`].
    Directory = 5,
    /// An entry that is excluded or left out. Reported only with [`Walk::reports_all`].
    Skipped = 6,
}

/// Whether an entry is skipped because of its type, whatever the filters select.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
pub(crate) enum LeftOut {
    No = 0,
    Link = 1,
    Special = 2,
}

impl LeftOut {
    pub(crate) const fn count_in(self, counts: &mut SkippedCounts) {
        match self {
            Self::No => {}
            Self::Link => counts.symbolic_links += 1,
            Self::Special => counts.special_files += 1,
        }
    }
}

/// The treatment of symbolic links below the root.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Links {
    Skip,
    Follow,
    Keep,
}

impl LocalEntry {
    pub(crate) fn file(relative: String, size: Option<u64>) -> Self {
        Self { kind: Kind::File.into(), relative, size, ..Self::default() }
    }

    pub(crate) fn new(kind: Kind, relative: String, found: &Metadata) -> Self {
        Self {
            kind: kind.into(),
            relative,
            size: (!found.is_dir()).then_some(found.len()),
            modified_nanos: attributes::modified_nanos(found),
            mode: attributes::mode_of(found),
            inode: found.ino(),
            changed_nanos: found
                .ctime()
                .checked_mul(1_000_000_000)
                .map(|nanos| nanos.saturating_add(found.ctime_nsec())),
            ..Self::default()
        }
    }

    fn stat(kind: Kind, relative: String, path: &PinnedPath) -> Self {
        match path.metadata() {
            Ok(found) => Self::new(kind, relative, &found),
            Err(error) => Self::unreadable(&relative, path.path(), &error),
        }
    }

    fn unreadable(relative: &str, path: &Path, why: &dyn std::fmt::Display) -> Self {
        Self {
            kind: Kind::Unreadable.into(),
            relative: relative.to_owned(),
            problem: format!("cannot walk {}: {why}", path.display()),
            ..Self::default()
        }
    }

    /// Why the entry cannot be uploaded; `None` if it can.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let (code, hint) = match self.kind() {
            Kind::File | Kind::EmptyDirectory | Kind::Link | Kind::Directory | Kind::Skipped => return None,
            Kind::Unnameable => (ErrorCode::Path, RENAME_HINT),
            Kind::Unreadable => (ErrorCode::LocalFile, "check the permissions and links that the errors name"),
        };
        Some(Failure::of(code, self.problem.clone()).hint(hint))
    }
}

/// One name in the directory that is being read.
#[derive(Clone, PartialEq, Message)]
struct Name {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
    #[prost(enumeration = "Type", tag = "2")]
    kind: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
enum Type {
    Special = 0,
    File = 1,
    Directory = 2,
    Link = 3,
}

impl From<FileType> for Type {
    fn from(found: FileType) -> Self {
        match found {
            FileType::RegularFile => Type::File,
            FileType::Directory => Type::Directory,
            FileType::Symlink => Type::Link,
            _ => Type::Special,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Walk<'a> {
    pub(crate) root: &'a Path,
    pub(crate) selection: &'a Selection,
    pub(crate) links: Links,
    /// Whether to report every directory instead of only the empty ones, and also the skipped entries.
    pub(crate) reports_all: bool,
    /// The place for temporary files of lists that do not fit in memory.
    pub(crate) place: &'a SpoolStorage,
}

/// The state for one directory that is being read.
struct OpenDirectory<'a, F> {
    /// The path relative to the root of the walk.
    directory: &'a str,
    /// Directories that are still to be read.
    pending: &'a Spool<String>,
    see: &'a mut F,
    left_out: &'a mut SkippedCounts,
    is_empty: bool,
}

impl Walk<'_> {
    /// Passes every entry to `see`, including entries that cannot be read. Visits one directory at a time, with its
    /// entries sorted by name. An error from `see` ends the walk.
    pub(crate) fn run(
        &self,
        see: &mut impl FnMut(LocalEntry) -> Result<(), Failure>,
    ) -> Result<SkippedCounts, Failure> {
        let mut left_out = SkippedCounts::default();
        let pending = Spool::new(self.place);
        pending.push(&String::new())?;
        for directory in pending.reader() {
            let directory = directory?;
            self.read(OpenDirectory {
                directory: &directory,
                pending: &pending,
                see: &mut *see,
                left_out: &mut left_out,
                is_empty: true,
            })?;
        }
        Ok(left_out)
    }

    fn read<F: FnMut(LocalEntry) -> Result<(), Failure>>(&self, mut open: OpenDirectory<'_, F>) -> Result<(), Failure> {
        let path = self.root.join(open.directory);
        let named = if self.links == Links::Follow { path.as_path() } else { self.root };
        let opened = PinnedPath::below(named, &path).and_then(|pinned| Ok((pinned.open_directory()?, pinned)));
        let (directory, pinned) = match opened {
            Ok(opened) => opened,
            Err(error) => return (open.see)(LocalEntry::unreadable(open.directory, &path, &error)),
        };
        let mut names = Sorter::new(self.place);
        let mut refused = None;
        match directory.entries() {
            Err(error) => refused = Some(error),
            Ok(entries) => {
                for entry in entries {
                    match entry {
                        Ok((name, kind)) => {
                            let bytes = name.into_vec();
                            let kind = Type::from(kind).into();
                            names.push(bytes.clone(), &Name { bytes, kind })?;
                        }
                        Err(error) => {
                            refused = Some(error);
                            break;
                        }
                    }
                }
            }
        }
        if let Some(error) = refused {
            open.is_empty = false;
            (open.see)(LocalEntry::unreadable(open.directory, &path, &error))?;
        } else if self.reports_all {
            (open.see)(LocalEntry::stat(Kind::Directory, open.directory.to_owned(), &pinned))?;
        }
        for name in names.sorted()? {
            self.visit(&directory, &name?, &mut open)?;
        }
        if open.is_empty && !self.reports_all && !self.selection.has_includes() {
            (open.see)(LocalEntry {
                kind: Kind::EmptyDirectory.into(),
                relative: open.directory.to_owned(),
                ..LocalEntry::default()
            })?;
        }
        Ok(())
    }

    fn visit<F: FnMut(LocalEntry) -> Result<(), Failure>>(
        &self,
        above: &PinnedDirectory,
        name: &Name,
        open: &mut OpenDirectory<'_, F>,
    ) -> Result<(), Failure> {
        let entry = above.entry(std::ffi::OsStr::from_bytes(&name.bytes));
        let entry = if self.links == Links::Follow { PinnedPath::named(entry.path()) } else { entry };
        let path = entry.path();
        let text = String::from_utf8_lossy(&name.bytes);
        let relative = match open.directory {
            "" => text.into_owned(),
            directory => format!("{directory}/{text}"),
        };
        let kind = match name.kind() {
            Type::Link if self.links == Links::Follow => match self.follow_link(open.directory, path) {
                Ok(found) => FileType::from_raw_mode(found.mode()).into(),
                Err(error) => {
                    open.is_empty = false;
                    return (open.see)(LocalEntry::unreadable(&relative, path, &error));
                }
            },
            kind => kind,
        };
        let left_out = match kind {
            Type::Link if self.links != Links::Keep => LeftOut::Link,
            Type::Special => LeftOut::Special,
            Type::File | Type::Directory | Type::Link => LeftOut::No,
        };
        left_out.count_in(open.left_out);
        let is_selected = match kind {
            Type::Directory => !self.selection.excludes_directory(&relative),
            _ => left_out == LeftOut::No && self.selection.selects(&relative),
        };
        if !is_selected {
            let skipped =
                LocalEntry { kind: Kind::Skipped.into(), relative, left_out: left_out.into(), ..LocalEntry::default() };
            return if self.reports_all { (open.see)(skipped) } else { Ok(()) };
        }
        open.is_empty = false;
        (open.see)(match kind {
            _ if std::str::from_utf8(&name.bytes).is_err() => LocalEntry {
                kind: Kind::Unnameable.into(),
                problem: format!("the name {:?} is not UTF-8, which remote names must be", path.to_string_lossy()),
                relative,
                ..LocalEntry::default()
            },
            Type::Directory => return open.pending.push(&relative),
            Type::Link => LocalEntry::stat(Kind::Link, relative, &entry),
            Type::File | Type::Special => LocalEntry::stat(Kind::File, relative, &entry),
        })
    }

    /// Follows the link at `path` in `directory`, and returns its target's metadata. Fails if the target is a directory
    /// that contains the link, because the walk would never end.
    fn follow_link(&self, directory: &str, path: &Path) -> std::io::Result<Metadata> {
        let found = std::fs::metadata(path)?;
        let is_found = |above: &Path| {
            let above = std::fs::metadata(self.root.join(above));
            above.is_ok_and(|above| (above.dev(), above.ino()) == (found.dev(), found.ino()))
        };
        if found.is_dir() && Path::new(directory).ancestors().any(is_found) {
            return Err(std::io::Error::other("the link points to one of its own parent directories"));
        }
        Ok(found)
    }
}

/// The last component of `local`. Also works for paths such as `.` and `dir/`.
pub(crate) fn base_name(local: &Path) -> Result<String, Failure> {
    let resolved;
    let named = match local.file_name() {
        Some(_) => local,
        None => {
            resolved = local.canonicalize().map_err(|error| Failure::local("cannot read", local, &error))?;
            &resolved
        }
    };
    named.file_name().and_then(|name| name.to_str()).map(str::to_owned).ok_or_else(|| {
        Failure::usage(format!("{} has no name, or one that is not UTF-8", local.display()))
            .hint("name the target itself, for example /me/name")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::spool::tests::place_in;

    /// The entries that a walk finds, with their kinds, and what it skips.
    fn walk(root: &Path, selection: &Selection, follow: bool) -> (Vec<(Kind, String)>, SkippedCounts) {
        let spools = tempfile::tempdir().unwrap();
        let links = if follow { Links::Follow } else { Links::Skip };
        let walk = Walk { root, selection, links, reports_all: false, place: &place_in(spools.path()) };
        let mut all = Vec::new();
        let left_out = walk.run(&mut |found| {
            all.push((found.kind(), found.relative));
            Ok(())
        });
        (all, left_out.unwrap())
    }

    fn paths_of_kind(kind: Kind, all: &[(Kind, String)]) -> Vec<&str> {
        let wanted = all.iter().filter(|(found, _)| *found == kind);
        wanted.map(|(_, path)| path.as_str()).collect()
    }

    #[test]
    fn walk_applies_selection_and_link_options() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        for path in ["src/deep/a.rs", "src/b.rs", "target/junk.rs", "notes.txt"] {
            let file = root.join(path);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, path).unwrap();
        }
        std::fs::create_dir_all(root.join("empty/er")).unwrap();
        std::os::unix::fs::symlink("notes.txt", root.join("link")).unwrap();
        let (all, left_out) = walk(root, &Selection::new(&[], &["target"]).unwrap(), false);
        assert_eq!(paths_of_kind(Kind::File, &all), ["notes.txt", "src/b.rs", "src/deep/a.rs"]);
        assert_eq!(paths_of_kind(Kind::EmptyDirectory, &all), ["empty/er"]);
        assert_eq!((left_out.symbolic_links, left_out.special_files), (1, 0));
        let (rust, _) = walk(root, &Selection::new(&["*.rs"], &[]).unwrap(), false);
        assert_eq!((paths_of_kind(Kind::File, &rust).len(), rust.len()), (3, 3));
        let (nothing, _) = walk(&root.join("empty/er"), &Selection::default(), false);
        assert_eq!(nothing, [(Kind::EmptyDirectory, String::new())]);
        let (followed, _) = walk(root, &Selection::default(), true);
        assert_eq!(paths_of_kind(Kind::File, &followed).len(), 5);
    }

    #[test]
    fn symlink_cycle_is_reported_as_unreadable() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        std::fs::create_dir_all(root.join("a/b")).unwrap();
        std::fs::create_dir(root.join("c")).unwrap();
        std::fs::write(root.join("c/f"), "x").unwrap();
        for (to, link) in [("../..", "a/b/up"), ("../../c", "a/b/aside"), ("nowhere", "broken")] {
            std::os::unix::fs::symlink(to, root.join(link)).unwrap();
        }
        let (all, _) = walk(root, &Selection::default(), true);
        assert_eq!(paths_of_kind(Kind::File, &all), ["c/f", "a/b/aside/f"]);
        assert_eq!(paths_of_kind(Kind::Unreadable, &all), ["broken", "a/b/up"]);
    }

    #[test]
    fn link_that_replaces_a_pending_directory_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("dir")).unwrap();
        for file in [root.path().join("file"), outside.path().join("private")] {
            std::fs::write(file, "x").unwrap();
        }
        let selection = &Selection::default();
        let place = &place_in(outside.path());
        let walk = Walk { root: root.path(), selection, links: Links::Skip, reports_all: false, place };
        let mut all = Vec::new();
        let walked = walk.run(&mut |found| {
            if found.relative == "file" {
                std::fs::remove_dir(root.path().join("dir")).unwrap();
                std::os::unix::fs::symlink(outside.path(), root.path().join("dir")).unwrap();
            }
            all.push((found.kind(), found.relative));
            Ok(())
        });
        walked.unwrap();
        assert_eq!(all, [(Kind::File, "file".to_owned()), (Kind::Unreadable, "dir".to_owned())]);
    }

    #[test]
    fn non_utf8_name_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let name = std::ffi::OsStr::from_bytes(b"bad\xff");
        std::fs::write(directory.path().join(name), "x").unwrap();
        let (all, _) = walk(directory.path(), &Selection::default(), false);
        assert_eq!((paths_of_kind(Kind::Unnameable, &all).len(), all.len()), (1, 1));
    }

    #[test]
    fn directory_name_resolves_for_dot_and_trailing_slash_but_not_root() {
        assert_eq!(base_name(Path::new("a/b/")).unwrap(), "b");
        let here = std::env::current_dir().unwrap();
        assert_eq!(base_name(Path::new(".")).unwrap(), here.file_name().unwrap().to_str().unwrap());
        assert!(base_name(Path::new("/")).is_err());
    }
}
