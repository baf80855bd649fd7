//! A local directory as the target. Each file is written under a temporary name, and renamed once it is verified.
//!
//! Modes follow `proto::access_rule` (P9). A directory whose stored mode is unknown, such as the parent of an item of
//! the trash, is private. No symbolic link below the target is followed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::{self, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use cli::output::failure::Failure;
use cli::set_time_if;
use client::download::local_access;
use client::pinned::PinnedPath;
use common::disk::{create_directories, parent};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::BLOCK_BYTES;
use parking_lot::Mutex;
use proto::access_rule::local::{new_directory_mode, new_file_mode, usual_file_mode, withheld_below};
use proto::metadata::recorded_mtime_nanos;

use super::file::{Comparison, FileContent, FileReader};
use super::tree::Entry;

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

pub(super) struct LocalDirectory {
    root: PathBuf,
    sources: BTreeSet<PathBuf>,
    /// The existing directories that are more open than the stored ones, with the bits that new content must lack.
    withheld: Mutex<BTreeMap<PathBuf, u32>>,
    /// The directories that are writable only until the end.
    read_only: Mutex<Vec<PathBuf>>,
}

impl LocalDirectory {
    pub(super) fn new(path: &Path, sources: &BTreeSet<PathBuf>) -> Result<Self, Failure> {
        let root = std::path::absolute(path).map_err(|error| Failure::local("cannot use", path, &error))?;
        let directory = Self {
            root: resolve(&root),
            sources: sources.clone(),
            withheld: Mutex::default(),
            read_only: Mutex::default(),
        };
        if directory.root.exists() && !directory.root.is_dir() {
            return Err(Failure::usage(format!("the target {} is not a directory", path.display())));
        }
        directory.locate(&RemotePath::root())?;
        Ok(directory)
    }

    /// Creates the directory. It is private, because it will hold the files of all users (P9).
    pub(super) fn create(&self) -> Result<(), Failure> {
        let probe = create_directories(&self.root, 0o700).and_then(|()| tempfile::tempfile_in(&self.root));
        probe.map(drop).map_err(|error| Failure::local("cannot write to", &self.root, &error))
    }

    /// Gives read-only directories their mode, and makes the new directory entries durable.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        for directory in self.read_only.lock().drain(..) {
            // Some file systems do not support permissions.
            let _ = self.pin(&directory).and_then(|pinned| local_access::make_read_only(&pinned.inode()?));
        }
        let synced = File::open(&self.root).and_then(|root| Ok(rustix::fs::syncfs(root)?));
        synced.map_err(|error| Failure::local("cannot sync", &self.root, &error))
    }

    fn locate(&self, path: &RemotePath) -> Result<PathBuf, Failure> {
        let mut local = self.root.clone();
        local.extend(path.components());
        if local.ancestors().any(|above| self.sources.contains(above)) {
            return Err(Failure::usage(format!("{} is inside a directory that is being salvaged", local.display()))
                .hint("choose a target outside the data directories"));
        }
        Ok(local)
    }

    fn pin(&self, local: &Path) -> io::Result<PinnedPath> {
        PinnedPath::below(&self.root, local)
    }

    /// Creates the missing parents of `local`, which are private.
    fn pin_with_parents(&self, local: &Path) -> io::Result<PinnedPath> {
        match self.pin(local) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                local_access::create_directory(&self.pin_with_parents(parent(local))?, 0o700)?;
                self.pin(local)
            }
            pinned => pinned,
        }
    }

    /// Compares the file at `path` with `content`.
    pub(super) fn compare(
        &self,
        path: &RemotePath,
        content: &FileContent,
        shutdown: &Shutdown,
    ) -> Result<Comparison, Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot read", &local, &error);
        let found = match self.pin(&local).and_then(|pinned| pinned.metadata()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Comparison::Absent),
            other => other.map_err(fail)?,
        };
        if !found.is_file() || found.len() != content.size() {
            return Ok(Comparison::Different);
        }
        let file = self.pin(&local).and_then(|pinned| pinned.open_to_read()).map_err(fail)?;
        let digest = blake3::Hasher::new().update_reader(file).map_err(fail)?.finalize();
        Ok(if digest == *content.digest(shutdown)?.bytes() { Comparison::Same } else { Comparison::Different })
    }

    pub(super) fn make_directory(&self, path: &RemotePath, entry: &Entry) -> Result<(), Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot create", &local, &error);
        let pinned = self.pin_with_parents(&local).map_err(fail)?;
        let withheld = pinned.metadata().map_or(0, |kept| withheld_below(&entry.metadata, kept.mode()));
        let mode = new_directory_mode(&entry.metadata, self.allowed_at(&local));
        if local_access::create_directory(&pinned, mode).map_err(fail)? {
            self.read_only.lock().push(local.clone());
        }
        self.withheld.lock().extend((withheld != 0).then(|| (local.clone(), withheld)));
        let nanos = recorded_mtime_nanos(&entry.metadata);
        nanos.map_or(Ok(()), |nanos| set_time_if(&local, Ok(pinned), nanos, Metadata::is_dir))
    }

    /// The permission bits that a new entry at `local` may have.
    fn allowed_at(&self, local: &Path) -> u32 {
        let withheld = self.withheld.lock();
        local.ancestors().filter_map(|above| withheld.get(above)).fold(0o777, |allowed, bits| allowed & !bits)
    }

    pub(super) fn link(&self, from: &RemotePath, to: &RemotePath) -> Result<(), Failure> {
        let local = self.locate(to)?;
        let first = self.locate(from)?;
        let linked = self.pin(&first).and_then(|first| first.hard_link(&self.pin(&local)?));
        linked.map_err(|error| Failure::local("cannot link", &local, &error))
    }

    pub(super) fn write(&self, path: &RemotePath, entry: &Entry, mut reader: FileReader) -> Result<(), Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot write", &local, &error);
        let pinned = self.pin_with_parents(&local).map_err(fail)?;
        let mode = new_file_mode(&entry.metadata, usual_file_mode(&entry.metadata) & self.allowed_at(&local));
        let beside = |path: &Path| pinned.with_file_name(path.file_name().unwrap_or_default());
        let mut builder = tempfile::Builder::new();
        builder.prefix(".dbfs-salvage-");
        // Dropping the file removes it by its path. A link can redirect that only to where its random name is unused.
        let mut file = builder.make_in(parent(&local), |path| beside(path).create_new(mode)).map_err(fail)?;
        let temporary = beside(file.path());
        while let Some(bytes) = reader.read()? {
            if bytes == ZEROS {
                file.as_file_mut().seek_relative(BLOCK_BYTES as i64).map_err(fail)?;
            } else {
                file.as_file_mut().write_all(&bytes).map_err(fail)?;
            }
        }
        // The file may end with a hole.
        let size = file.as_file_mut().stream_position().map_err(fail)?;
        file.as_file().set_len(size).map_err(fail)?;
        if let Some(millis) = entry.modified_millis {
            file.as_file().set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(millis)).map_err(fail)?;
        }
        if let Some(nanos) = recorded_mtime_nanos(&entry.metadata) {
            set_time_if(&local, Ok(beside(file.path())), nanos, Metadata::is_file)?;
        }
        client::durable::sync(file.as_file(), &local).map_err(fail)?;
        temporary.rename_without_replacing(&pinned).map_err(fail)
    }
}

/// Resolves symbolic links and `..` in an absolute path that need not exist.
fn resolve(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |above, component| match above.join(component) {
        _ if component == Component::ParentDir => above.parent().unwrap_or(&above).to_owned(),
        link if link.is_symlink() => link.canonicalize().unwrap_or(link),
        path => path,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::salvage::report::Origin;

    #[test]
    fn link_below_the_target_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::new(root.path(), &BTreeSet::new()).unwrap();
        let make = |path: &str| {
            let entry = Entry::bare(path.parse().unwrap(), None, Origin::Tree);
            directory.make_directory(&entry.path, &entry)
        };
        make("/ann/a/b").unwrap();
        std::fs::remove_dir_all(root.path().join("ann/a")).unwrap();
        std::os::unix::fs::symlink(outside.path(), root.path().join("ann/a")).unwrap();
        assert!(make("/ann/a/b").unwrap_err().message.contains("ann/a is a symbolic link"));
        assert_eq!(std::fs::read_dir(outside.path()).unwrap().count(), 0);
    }
}
