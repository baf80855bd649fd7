//! Writes the `tar.gz` archive of `dbfs debug bundle` and tracks its contents.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use common::time::WallTime;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

pub(super) struct Archive {
    path: PathBuf,
    tar: tar::Builder<GzEncoder<File>>,
    created: WallTime,
    pub(super) contents: Contents,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Contents {
    pub(super) included: Vec<IncludedFile>,
    pub(super) missing: Vec<MissingFile>,
}

#[derive(Debug, Serialize)]
pub(super) struct IncludedFile {
    pub(super) name: String,
    pub(super) bytes: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct MissingFile {
    pub(super) name: String,
    /// Why the file is missing, in one sentence.
    pub(super) reason: String,
}

impl Archive {
    /// Creates `path`, readable only by this user. Fails if the file exists or cannot be written.
    pub(super) fn create(path: &Path, created: WallTime) -> Result<Self, Failure> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path);
        let file = file.map_err(|error| Failure::local("cannot create", path, &error))?;
        let tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Self { path: path.to_owned(), tar, created, contents: Contents::default() })
    }

    /// Adds `text` as the file `name`, or records why the file is missing.
    pub(super) fn add(&mut self, name: &str, text: Result<String, String>) -> Result<(), Failure> {
        match text {
            Ok(text) => {
                self.append(name, text.as_bytes())?;
                self.contents.included.push(IncludedFile { name: name.to_owned(), bytes: text.len() });
            }
            Err(reason) => self.contents.missing.push(MissingFile { name: name.to_owned(), reason }),
        }
        Ok(())
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.created.as_millis() / 1000);
        let appended = self.tar.append_data(&mut header, Path::new("dbfs-bundle").join(name), bytes);
        appended.map_err(|error| Failure::local("cannot write", &self.path, &error))
    }

    /// Completes the archive and syncs it to disk.
    pub(super) fn finish(self) -> Result<Contents, Failure> {
        let ended =
            self.tar.into_inner().and_then(GzEncoder::finish).and_then(|file: File| common::disk::sync_file(&file));
        ended.map_err(|error: io::Error| Failure::local("cannot write", &self.path, &error))?;
        Ok(self.contents)
    }
}
