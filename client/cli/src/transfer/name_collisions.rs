//! Detects names that the local file system cannot distinguish or store. These are names that differ only by case or
//! Unicode normalization, names that are too long, and names that resolve to the same file through symbolic links.
//!
//! Which names are equal depends on the file system and may differ by directory, so this module probes for collisions.
//! It creates an empty file for every name in a scratch directory beside the targets; a name that already exists there
//! is a collision. The probe runs only if a test name shows that the file system folds case or Unicode forms.
//!
//! Invariant (P10): names collide only within one directory. The scratch directory therefore holds only the names in
//! the current directory and its parents, and only the current path is kept in memory.

use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use client::pinned::PinnedPath;
use common::path::COMPONENT_BYTES_MAX;
use rustix::fs::FileType;
use unicode_normalization::UnicodeNormalization;

use crate::output::failure::Failure;
use crate::transfer::attributes;
use crate::transfer::destination::{Pair, Targets};
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::SpoolStorage;

/// A test name and its variants, which differ in case or have a decomposed accent. A file system that folds case or
/// Unicode forms treats a variant as the same name.
const NAME: &str = "dbfs-\u{e9}";
const FOLDED: [&str; 3] = ["DBFS-\u{e9}", "dbfs-\u{c9}", "dbfs-e\u{301}"];

/// Returns the same text for all names that differ only in case or Unicode form.
pub(crate) fn fold(name: &str) -> String {
    name.nfd().flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase).nfc().collect()
}

/// Whether the entry at `relative` below `base` is also found under another spelling.
pub(crate) fn has_other_spelling(base: &Path, relative: &str) -> bool {
    let others = [relative.to_uppercase(), relative.to_lowercase(), relative.nfc().collect(), relative.nfd().collect()];
    others.iter().any(|other| other != relative && base.join(other).symlink_metadata().is_ok())
}

/// A scratch directory of empty files. Dropping it removes the directory and restores the time of its parent.
struct Scratch {
    folder: PinnedPath,
    parent: PinnedPath,
    /// The earlier modification time of the parent.
    modified_nanos: Option<i64>,
}

/// The nearest existing directory at or above `target`.
fn nearest_existing_directory(target: &Path) -> io::Result<PathBuf> {
    let absolute = std::path::absolute(target)?;
    let existing = absolute.ancestors().find(|path| path.is_dir());
    Ok(existing.unwrap_or(Path::new(".")).to_owned())
}

impl Scratch {
    /// Creates the scratch directory in `target` or in its nearest existing parent. Follows no link below `named`.
    fn create_near(named: &Path, target: &Path) -> io::Result<Self> {
        let parent = PinnedPath::below(&std::path::absolute(named)?, &nearest_existing_directory(target)?)?;
        let modified_nanos = attributes::modified_nanos(&parent.metadata()?);
        let mut number = 0;
        loop {
            let folder = parent.join(format!(".dbfs-names-{}-{number}", std::process::id()))?;
            match folder.create_directory(0o700) {
                // A killed process left this directory behind. Process ids repeat, especially in containers.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
                made => return made.map(|()| Self { folder, parent, modified_nanos }),
            }
        }
    }

    fn folds_names(&self) -> io::Result<bool> {
        self.claim_name("", NAME, false)?;
        Ok(FOLDED.iter().any(|name| self.folder.join(name).and_then(|path| path.metadata()).is_ok()))
    }

    fn stores_modes(&self) -> io::Result<bool> {
        let file = self.folder.join("mode")?.create_new(0o600)?;
        let is_stored = |mode: u32| {
            file.set_permissions(PermissionsExt::from_mode(mode)).is_ok()
                && file.metadata().is_ok_and(|found| found.mode() & 0o700 == mode)
        };
        Ok([0o700, 0o600].into_iter().all(is_stored))
    }

    /// Creates an empty file or directory in `directory`. If the name is taken, returns the existing name.
    fn claim_name(&self, directory: &str, name: &str, is_directory: bool) -> io::Result<Option<String>> {
        let folder = self.folder.join(directory)?;
        let path = folder.join(name)?;
        let made = if is_directory { path.create_directory(0o700) } else { path.create_new(0o600).map(drop) };
        match made {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            made => return made.map(|()| None),
        }
        let number = path.metadata()?.ino();
        let opened = folder.open_directory()?;
        for entry in opened.entries()? {
            let (listed, _) = entry?;
            let other = listed.to_string_lossy().into_owned();
            if other != name && (fold(&other) == fold(name) || opened.entry(&listed).metadata()?.ino() == number) {
                return Ok(Some(other));
            }
        }
        Ok(Some(name.to_owned()))
    }
}

fn delete_content(directory: &PinnedPath) -> io::Result<()> {
    let opened = directory.open_directory()?;
    for entry in opened.entries()? {
        let (name, kind) = entry?;
        let path = opened.entry(&name);
        if kind == FileType::Directory {
            delete_content(&path)?;
            path.remove_directory()?;
        } else {
            path.remove_file()?;
        }
    }
    Ok(())
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If the removal fails, a harmless directory with a recognizable name remains.
        let _ = delete_content(&self.folder).and_then(|()| self.folder.remove_directory());
        if let Some(nanos) = self.modified_nanos {
            let _ = self.parent.set_modified(nanos);
        }
    }
}

/// Whether the file system at `base` stores permission bits. FAT and exFAT report the same bits for every file. True if
/// the probe cannot run. Follows no link below `named`.
pub(crate) fn stores_modes(named: &Path, base: &Path) -> bool {
    Scratch::create_near(named, base).and_then(|scratch| scratch.stores_modes()).unwrap_or(true)
}

/// Creates names in a scratch directory, path by path, in the order of their components.
struct NameProbe<'a> {
    scratch: &'a Scratch,
    /// The directory of the last path and its parents, each as a full path.
    open: Vec<String>,
}

impl NameProbe<'_> {
    /// Creates `path`. Returns another path that the file system treats as equal, if there is one.
    fn probe_path(&mut self, path: &str) -> io::Result<Option<(String, String)>> {
        let directories: Vec<&str> = path.match_indices('/').filter_map(|(at, _)| path.get(..at)).collect();
        let shared = self.open.iter().zip(&directories).take_while(|(open, wanted)| open == wanted).count();
        if let Some(left) = self.open.get(shared) {
            // Only the name of a finished directory is still needed.
            delete_content(&self.scratch.folder.join(left)?)?;
        }
        self.open.truncate(shared);
        for new in directories.into_iter().skip(shared) {
            if let Some(other) = self.create_entry(new, true)? {
                return Ok(Some((other, new.to_owned())));
            }
            self.open.push(new.to_owned());
        }
        let other = self.create_entry(path, false)?;
        Ok(other.map(|other| (other, path.to_owned())))
    }

    fn create_entry(&self, path: &str, is_directory: bool) -> io::Result<Option<String>> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let other = self.scratch.claim_name(directory, name, is_directory)?;
        Ok(other.map(|other| match directory {
            "" => other,
            directory => format!("{directory}/{other}"),
        }))
    }
}

/// Refuses targets, relative to `base`, that the local file system cannot distinguish. Follows no link below `named`.
pub(crate) fn check(
    named: &Path,
    base: &Path,
    place: &SpoolStorage,
    targets: impl Iterator<Item = Result<String, Failure>>,
) -> Result<(), Failure> {
    // If the destination is not writable, the download itself fails, with a better message.
    let Ok(scratch) = Scratch::create_near(named, base) else {
        return Ok(());
    };
    if !matches!(scratch.folds_names(), Ok(true)) {
        return Ok(());
    }
    let mut sorter = Sorter::new(place);
    for target in targets {
        let target = target?;
        // With this sort key, the entries of each directory are adjacent.
        sorter.push(target.replace('/', "\0"), &target)?;
    }
    let mut descent = NameProbe { scratch: &scratch, open: Vec::new() };
    for target in sorter.sorted()? {
        // A name that cannot be created fails its own download. Later names may still collide.
        if let Ok(Some((first, second))) = descent.probe_path(&target?) {
            let message = format!("the file system here cannot distinguish {first} and {second}");
            return Err(
                Failure::usage(message).hint("rename or exclude one, or download them into different directories")
            );
        }
    }
    Ok(())
}

/// Resolves the symbolic links in target paths. Caches the last directory, because consecutive targets usually share
/// it.
struct LinkResolver {
    base: PathBuf,
    /// The directory of the last target, and its path with links resolved.
    last: (PathBuf, PathBuf),
}

impl LinkResolver {
    /// The file that a download to `target` really writes; `None` if the path contains no link.
    fn follow(&mut self, target: &str) -> Option<PathBuf> {
        let path = self.base.join(target);
        let directory = common::disk::parent(&path);
        if self.last.0 != directory {
            self.last = (directory.to_owned(), resolve_links(directory));
        }
        let real = &self.last.1;
        match path.read_link() {
            Ok(to) => Some(resolve_links(&real.join(to))),
            Err(_) if real == directory => None,
            Err(_) => Some(real.join(path.file_name()?)),
        }
    }
}

/// The absolute `path` without links.
pub(crate) fn locate(path: &Path) -> PathBuf {
    resolve_links(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()))
}

/// Resolves the links in the existing part of the absolute `path`.
fn resolve_links(path: &Path) -> PathBuf {
    let found = path.ancestors().find_map(|above| {
        let rest = path.strip_prefix(above).ok()?;
        Some(above.canonicalize().ok()?.components().chain(rest.components()).collect())
    });
    found.unwrap_or_else(|| path.to_owned())
}

/// Refuses targets, relative to `base`, that resolve to the same file through symbolic links.
pub(crate) fn check_links<I: Iterator<Item = Result<String, Failure>>>(
    base: &Path,
    place: &SpoolStorage,
    targets: impl Fn() -> I,
) -> Result<(), Failure> {
    // A directory that does not exist contains no links.
    let Ok(base) = base.canonicalize() else {
        return Ok(());
    };
    let mut links = LinkResolver { last: (base.clone(), base.clone()), base };
    if !targets().any(|target| target.is_ok_and(|target| links.follow(&target).is_some())) {
        return Ok(());
    }
    let mut distinct = Targets::new(place);
    for source in targets() {
        let source = source?;
        let target = links.follow(&source).unwrap_or_else(|| links.base.join(&source));
        distinct.add(&Pair { target: target.display().to_string(), source, is_file: true })?;
    }
    distinct.check()
}

/// Refuses targets, relative to `base`, whose names are too long for the local file system.
pub(crate) fn check_lengths(
    base: &Path,
    targets: impl Iterator<Item = Result<String, Failure>>,
) -> Result<(), Failure> {
    let space = nearest_existing_directory(base).and_then(|base| Ok(rustix::fs::statvfs(base)?));
    // Some file systems report no limit.
    match space.map(|space| usize::try_from(space.f_namemax)) {
        Ok(Ok(bytes_max)) if (1..COMPONENT_BYTES_MAX).contains(&bytes_max) => refuse_long_names(bytes_max, targets),
        _ => Ok(()),
    }
}

fn refuse_long_names(
    bytes_max: usize,
    mut targets: impl Iterator<Item = Result<String, Failure>>,
) -> Result<(), Failure> {
    targets.try_for_each(|target| {
        let target = target?;
        match target.split('/').find(|name| name.len() > bytes_max) {
            None => Ok(()),
            Some(name) => Err(Failure::usage(format!(
                "the name {name} has {} bytes; the file system here allows at most {bytes_max}",
                name.len()
            ))
            .at(&target)
            .hint("download to another file system, or exclude it with --exclude")),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::spool::tests::place_in;

    #[test]
    fn names_that_the_file_system_treats_as_equal_are_reported() {
        let place = tempfile::tempdir().unwrap();
        let scratch = Scratch::create_near(place.path(), &place.path().join("not/there/yet")).unwrap();
        let folder = scratch.folder.path().to_owned();
        assert!(folder.starts_with(place.path()));
        let mut descent = NameProbe { scratch: &scratch, open: Vec::new() };
        for path in ["a/b/c/1", "a/b/c/2", "a/b/d", "b/x/1", "b/x/2"] {
            assert_eq!(descent.probe_path(path).unwrap(), None, "{path}");
        }
        let left = std::fs::read_dir(folder.join("a")).unwrap().count();
        assert_eq!(left, 0, "a finished directory was not emptied");
        assert!(Scratch::create_near(place.path(), place.path()).is_ok(), "a scratch directory was left behind");
        // Simulates a file system that treats both names as one file.
        std::fs::hard_link(folder.join("b/x/2"), folder.join("b/x/TWO")).unwrap();
        let clash = descent.probe_path("b/x/TWO").unwrap();
        assert_eq!(clash, Some(("b/x/2".to_owned(), "b/x/TWO".to_owned())));
        // Directory names collide too, even if the earlier directory is already finished.
        std::fs::create_dir(folder.join("A")).unwrap();
        assert!(descent.probe_path("A/1").unwrap().is_some());
        drop(scratch);
        assert!(!folder.exists());
    }

    #[test]
    fn probe_file_detects_whether_the_file_system_folds_names() {
        let place = tempfile::tempdir().unwrap();
        let scratch = Scratch::create_near(place.path(), place.path()).unwrap();
        // Simulates a file system that treats both names as one file.
        std::fs::write(scratch.folder.path().join(FOLDED[2]), "").unwrap();
        assert!(scratch.folds_names().unwrap());
        drop(scratch);
        let targets = ["a", "A"].map(|name| Ok(name.to_owned()));
        assert!(check(place.path(), place.path(), &place_in(place.path()), targets.into_iter()).is_ok());
        assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
    }

    #[test]
    fn link_that_replaces_the_scratch_directory_is_not_followed() {
        let place = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("mode"), "kept").unwrap();
        let scratch = Scratch::create_near(place.path(), place.path()).unwrap();
        std::fs::remove_dir(scratch.folder.path()).unwrap();
        std::os::unix::fs::symlink(outside.path(), scratch.folder.path()).unwrap();
        assert!(scratch.stores_modes().is_err() && scratch.folds_names().is_err());
        drop(scratch);
        assert_eq!(std::fs::read_dir(outside.path()).unwrap().count(), 1);
        assert_eq!(std::fs::read(outside.path().join("mode")).unwrap(), b"kept");
    }

    #[test]
    fn a_name_that_is_too_long_is_refused() {
        let targets = || ["d/short", "d/much-longer/x"].map(|name| Ok(name.to_owned())).into_iter();
        assert!(refuse_long_names(11, targets()).is_ok());
        assert!(refuse_long_names(10, targets()).unwrap_err().message.contains("much-longer has 11 bytes"));
    }
}
