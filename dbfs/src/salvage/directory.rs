//! A local directory as the target. Each file is written under a temporary name, and renamed once it is verified.

use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use cli::output::failure::Failure;
use cli::restore_attributes;
use common::disk::{create_directories, parent};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::BLOCK_BYTES;
use proto::metadata::{MODIFIED_NANOS, S3_MODIFIED, parse_seconds};

use super::file::{FileContent, FileReader};
use super::tree::Entry;

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

pub(super) struct LocalDirectory {
    root: PathBuf,
    sources: BTreeSet<PathBuf>,
}

impl LocalDirectory {
    pub(super) fn new(path: &Path, sources: &BTreeSet<PathBuf>) -> Result<Self, Failure> {
        let root = std::path::absolute(path).map_err(|error| Failure::local("cannot use", path, &error))?;
        let directory = Self { root: resolve(&root), sources: sources.clone() };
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

    /// Makes the new directory entries durable.
    pub(super) fn sync(&self) -> Result<(), Failure> {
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
        std::fs::create_dir_all(&local).map_err(|error| Failure::local("cannot create", &local, &error))?;
        restore_attributes(&local, &entry.metadata)
    }

    pub(super) fn write(&self, path: &RemotePath, entry: &Entry, mut reader: FileReader) -> Result<(), Failure> {
        let local = self.locate(path)?;
        let fail = |error: io::Error| Failure::local("cannot write", &local, &error);
        std::fs::create_dir_all(parent(&local)).map_err(fail)?;
        let mut builder = tempfile::Builder::new();
        builder.prefix(".dbfs-salvage-").permissions(Permissions::from_mode(0o666));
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
        let mut metadata = entry.metadata.clone();
        if let Some(nanos) = metadata.get(S3_MODIFIED).and_then(|text| parse_seconds(text)) {
            metadata.entry(MODIFIED_NANOS.to_owned()).or_insert_with(|| nanos.to_string());
        }
        restore_attributes(file.path(), &metadata)?;
        client::durable::sync(file.as_file(), &local).map_err(fail)?;
        file.persist_noclobber(&local).map(drop).map_err(|error| fail(error.error))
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
