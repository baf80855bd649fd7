//! A function of the earlier public API, kept so that its callers still compile (P12).

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::part;
use crate::error::Error;

/// Lists the part files of unfinished downloads to `target`, including downloads that are still running.
///
/// # Errors
/// The directory of `target` cannot be read.
#[deprecated(note = "downloads delete the part files that cannot be resumed")]
pub fn leftover_parts(target: &Path) -> Result<Vec<PathBuf>, Error> {
    let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let stem = part::stem(target.file_name().unwrap_or_default());
    let is_part = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().as_bytes();
        let tag = name.strip_prefix(stem.as_bytes()).and_then(|rest| rest.strip_suffix(b".part"));
        tag.is_some_and(|tag| tag.iter().all(u8::is_ascii_alphanumeric))
    };
    let entries = std::fs::read_dir(directory).map_err(|error| Error::local("read", directory, error))?;
    Ok(entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).filter(is_part).collect())
}
