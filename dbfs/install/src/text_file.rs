//! Reads and rewrites a file that its owner may also edit, such as a configuration or a key file.

use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use cli::output::failure::Failure;
use common::disk::{rename_durably, sync_file, write_with};

/// The text of `file`.
pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    common::text::read(file).map_err(|error| Failure::local("cannot read", file, &error))
}

/// Replaces the content of `file` atomically, preserving its owner, mode, encoding and line endings.
pub(crate) fn replace(file: &Path, text: &str) -> io::Result<()> {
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
