//! A local directory as the target. Each file is written under a temporary name, and renamed once it is verified.
//!
//! Modes follow `proto::access_rule` (P9). A directory whose stored mode is unknown, such as the parent of an item of
//! the trash, is private.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use cli::output::failure::Failure;
use cli::restore_time;
use client::download::local_access;
use common::disk::{create_directories, parent};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::BLOCK_BYTES;
use parking_lot::Mutex;
use proto::access_rule::local::{new_directory_mode, new_file_mode, usual_file_mode, withheld_below};
use proto::metadata::recorded_mtime_nanos;

use super::file::{FileContent, FileReader};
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
            let _ = local_access::make_read_only(&directory);
        }
        let synced = File::open(&self.root).and_then(|root| Ok(rustix::fs::syncfs(root)?));
        synced.map_err(|error| Failure::local("cannot sync", &self.root, &error))
    }

    fn locate(&self, path: &RemotePath) -> Result<PathBuf, Failure> {
        let local = resolve(&self.root.join(path.as_str().trim_start_matches('/')));
        if local.ancestors().any(|above| self.sources.contains(above)) {
            return Err(Failure::usage(format!("{} is inside a directory that is being salvaged", local.display()))
                .hint("choose a target outside the data directories"));
        }
        Ok(local)
    }

    /// Whether the file at `path` has this content; `None` if nothing is there.
    pub(super) fn compare(
        &self,
        path: &RemotePath,
        content: &FileContent,
        shutdown: &Shutdown,
    ) -> Result<Option<bool>, Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot read", &local, &error);
        let found = match local.symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(fail)?,
        };
        if !found.is_file() || found.len() != content.size() {
            return Ok(Some(false));
        }
        let digest = blake3::Hasher::new().update_reader(File::open(&local).map_err(fail)?).map_err(fail)?.finalize();
        Ok(Some(digest == *content.digest(shutdown)?.bytes()))
    }

    pub(super) fn make_directory(&self, path: &RemotePath, entry: &Entry) -> Result<(), Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot create", &local, &error);
        create_private_parents(&local).map_err(fail)?;
        let withheld = local.metadata().map_or(0, |kept| withheld_below(&entry.metadata, kept.mode()));
        let mode = new_directory_mode(&entry.metadata, self.allowed_at(&local));
        if local_access::create_directory(&local, mode).map_err(fail)? {
            self.read_only.lock().push(local.clone());
        }
        self.withheld.lock().extend((withheld != 0).then(|| (local.clone(), withheld)));
        stored_nanos(entry).map_or(Ok(()), |nanos| restore_time(&local, nanos))
    }

    /// The permission bits that a new entry at `local` may have.
    fn allowed_at(&self, local: &Path) -> u32 {
        let withheld = self.withheld.lock();
        local.ancestors().filter_map(|above| withheld.get(above)).fold(0o777, |allowed, bits| allowed & !bits)
    }

    pub(super) fn link(&self, from: &RemotePath, to: &RemotePath) -> Result<(), Failure> {
        let local = self.locate(to)?;
        std::fs::hard_link(self.locate(from)?, &local).map_err(|error| Failure::local("cannot link", &local, &error))
    }

    pub(super) fn write(&self, path: &RemotePath, entry: &Entry, mut reader: FileReader) -> Result<(), Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot write", &local, &error);
        create_private_parents(&local).map_err(fail)?;
        let mode = new_file_mode(&entry.metadata, usual_file_mode(&entry.metadata) & self.allowed_at(&local));
        let mut builder = tempfile::Builder::new();
        builder.prefix(".dbfs-salvage-").permissions(Permissions::from_mode(mode));
        let mut file = builder.tempfile_in(parent(&local)).map_err(fail)?;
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
        stored_nanos(entry).map_or(Ok(()), |nanos| restore_time(file.path(), nanos))?;
        client::durable::sync(file.as_file(), &local).map_err(fail)?;
        file.persist_noclobber(&local).map(drop).map_err(|error| fail(error.error))
    }
}

fn create_private_parents(local: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(parent(local))
}

fn stored_nanos(entry: &Entry) -> Option<i64> {
    recorded_mtime_nanos(&entry.metadata)
}

/// Resolves symbolic links and `..` in an absolute path that need not exist.
fn resolve(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |above, component| match above.join(component) {
        _ if component == Component::ParentDir => above.parent().unwrap_or(&above).to_owned(),
        link if link.is_symlink() => link.canonicalize().unwrap_or(link),
        path => path,
    })
}
