//! Reads and rewrites small text files. Their owner may also edit some of them, such as configurations and key files.

use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use cli::output::failure::Failure;
use common::disk::{rename_durably, sync_file, write_with};
use serde::de::DeserializeOwned;

pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    common::text::read(file).map_err(|error| Failure::local("cannot read", file, &error))
}

/// `None` if `file` is missing, unreadable or damaged.
pub(crate) fn read_json<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Replaces the content of `file` atomically, preserving its owner, mode, encoding and line endings.
pub(crate) fn replace(file: &Path, text: &str) -> Result<(), Failure> {
    rewrite(file, text).map_err(|error| Failure::local("cannot write", file, &error))
}

fn rewrite(file: &Path, text: &str) -> io::Result<()> {
    let file = file.canonicalize()?;
    let old = file.metadata()?;
    let finish = |new: &File| {
        fchown(new, Some(old.uid()), Some(old.gid()))?;
        new.set_permissions(old.permissions())?;
        sync_file(new)
    };
    let content = common::text::encode_like(&std::fs::read(&file)?, text);
    write_with(&file, &content, 0o600, finish, rename_durably)
}
