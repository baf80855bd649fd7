//! Preserves the modification time and the executable bit of local files.
//!
//! `upload -r` stores them as metadata under reserved keys (`proto::metadata`), and `download -r` restores them. The
//! result reports everything that is not preserved. Symbolic links and special files are skipped and counted. Owners,
//! other permissions, extended attributes, hard links and the times of non-empty directories are ignored.
//! With `--preserve`, permission bits and ACLs (`permissions.rs`), symbolic links (`symlink.rs`) and all modification
//! times are preserved too.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use client::pinned::{LinkNotFollowed, PinnedPath};
use proto::acl::Permissions;
use proto::metadata::{
    EXECUTABLE, MODE, MODIFIED_NANOS, PREFIX, SYMLINK, TRUE, TYPE, describes_content, with_executable,
};
use serde::Serialize;

use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::permissions::{self, preserved_bits};

/// Properties that are not preserved by default.
const NEVER_KEPT: [&str; 5] = [
    "modification times of directories that are not empty",
    "owners",
    "other permissions",
    "extended attributes",
    "hard links",
];
/// Properties that `--preserve` does not preserve either.
const NEVER_PRESERVED: [&str; 4] = ["owners", "setuid and setgid", "extended attributes", "hard links"];

/// The metadata to store with a file or directory.
pub(crate) fn to_stored_metadata(found: &Metadata) -> BTreeMap<String, String> {
    let mut kept = BTreeMap::new();
    kept.extend(modified_nanos(found).map(|nanos| (MODIFIED_NANOS.to_owned(), nanos.to_string())));
    if found.is_file() && found.mode() & 0o100 != 0 {
        kept.insert(EXECUTABLE.to_owned(), TRUE.to_owned());
    }
    kept
}

/// Like [`to_stored_metadata`], with the mode and the ACLs if `preserve` is set. Empty if `local` does not exist.
/// Follows no link below `named`.
pub(crate) fn read(named: &Path, local: &Path, preserve: bool) -> Result<BTreeMap<String, String>, Failure> {
    match PinnedPath::below(named, local).and_then(|pinned| read_pinned(&pinned, preserve)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        read => read.map_err(|error| Failure::local("cannot read", local, &error)),
    }
}

fn read_pinned(local: &PinnedPath, preserve: bool) -> io::Result<BTreeMap<String, String>> {
    if !preserve {
        let found = local.metadata()?;
        return if found.is_symlink() {
            Err(LinkNotFollowed::error(local.path()))
        } else {
            Ok(to_stored_metadata(&found))
        };
    }
    let inode = local.inode()?;
    let found = inode.metadata();
    let mut metadata = to_stored_metadata(found);
    metadata.extend(permissions::read(inode.path(), mode_of(found), found.is_dir())?);
    Ok(metadata)
}

/// See [`permissions::read`]. Follows links, so the result serves only for comparisons.
pub(crate) fn read_permissions(
    local: &Path,
    mode: u32,
    is_directory: bool,
) -> Result<BTreeMap<String, String>, Failure> {
    permissions::read(local, mode, is_directory)
        .map_err(|error| Failure::local("cannot read the ACL of", local, &error))
}

pub(crate) fn modified_nanos(found: &Metadata) -> Option<i64> {
    found.mtime().checked_mul(1_000_000_000)?.checked_add(found.mtime_nsec())
}

/// The bits of a local mode that `--preserve` keeps.
pub(crate) fn mode_of(found: &Metadata) -> u32 {
    preserved_bits(found.mode(), found.is_dir())
}

/// The stored permission bits, which are narrow if there is an ACL; `None` if they are absent or malformed.
pub(crate) fn stored_mode(metadata: &BTreeMap<String, String>, is_directory: bool) -> Option<u32> {
    Some(preserved_bits(Permissions::from_stored(metadata)?.narrow_mode(), is_directory))
}

/// The entries of a stored file that still hold when a local file replaces its content and its permissions.
pub(crate) fn user_entries(metadata: BTreeMap<String, String>) -> impl Iterator<Item = (String, String)> {
    let is_replaced = |key: &str| key.starts_with(PREFIX) || permissions::is_permission(key) || describes_content(key);
    metadata.into_iter().filter(move |(key, _)| !is_replaced(key))
}

/// The stored mode and ACL for a file whose new content has the metadata `written`. Only the execute bits follow the
/// source.
pub(crate) fn kept_permissions(
    stored: &BTreeMap<String, String>,
    written: &BTreeMap<String, String>,
) -> Vec<(String, String)> {
    let Some(kept) = Permissions::from_stored(stored).filter(|_| !written.contains_key(MODE)) else {
        return Vec::new();
    };
    let mode = preserved_bits(kept.mode(), false);
    let is_executable = written.contains_key(EXECUTABLE);
    let is_unchanged = is_executable == stored.contains_key(EXECUTABLE);
    kept.with_mode(if is_unchanged { mode } else { with_executable(mode, is_executable) }).to_stored().collect()
}

/// Whether a mount has stored the file as a FIFO, a socket or a device.
pub(crate) fn is_special(metadata: &BTreeMap<String, String>) -> bool {
    metadata.get(TYPE).is_some_and(|value| value != SYMLINK)
}

pub(crate) fn is_link(metadata: &BTreeMap<String, String>) -> bool {
    metadata.get(TYPE).is_some_and(|value| value == SYMLINK)
}

/// The JSON summary of a recursive transfer.
pub(crate) fn summary(files: u64, bytes: u64, left_out: SkippedCounts, preserve: bool) -> serde_json::Value {
    let never_kept: &[&str] = if preserve { &NEVER_PRESERVED } else { &NEVER_KEPT };
    serde_json::json!({
        "summary": true, "files": files, "bytes": bytes, "left_out": left_out, "never_kept": never_kept,
    })
}

/// The number of skipped entries of a tree, by kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub(crate) struct SkippedCounts {
    pub symbolic_links: u64,
    pub special_files: u64,
}

impl SkippedCounts {
    /// Adds the counts of another tree.
    pub(crate) fn add(&mut self, other: Self) {
        self.symbolic_links += other.symbolic_links;
        self.special_files += other.special_files;
    }

    /// The counts in words; `None` if nothing was skipped.
    pub(crate) fn describe(self) -> Option<String> {
        let count = |number, thing| (number > 0).then(|| human::count(number, thing));
        let links = count(self.symbolic_links, "symbolic link");
        let specials = count(self.special_files, "special file");
        let all: Vec<String> = links.into_iter().chain(specials).collect();
        (!all.is_empty()).then(|| all.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modification_time_round_trips() {
        let from = tempfile::NamedTempFile::new().unwrap();
        let to = tempfile::NamedTempFile::new().unwrap();
        for (seconds, nanos) in [(1_700_000_000, 123_456_789), (-5, 999_999_999), (0, 0)] {
            PinnedPath::named(from.path()).set_modified(seconds * 1_000_000_000 + nanos).unwrap();
            let kept = to_stored_metadata(&from.path().metadata().unwrap());
            assert!(kept.iter().all(|(key, value)| proto::metadata::is_allowed(key, value)), "{kept:?}");
            PinnedPath::named(to.path()).set_modified(proto::metadata::recorded_mtime_nanos(&kept).unwrap()).unwrap();
            let back = to.path().metadata().unwrap();
            assert_eq!((back.mtime(), back.mtime_nsec()), (seconds, nanos));
        }
    }

    #[test]
    fn new_content_drops_the_type_of_a_special_file() {
        let stored = [(TYPE, "char"), (proto::metadata::DEVICE, "259"), ("posix.uid", "7")];
        let stored = BTreeMap::from(stored.map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert!(is_special(&stored));
        assert_eq!(user_entries(stored).collect::<Vec<_>>(), [("posix.uid".to_owned(), "7".to_owned())]);
    }

    #[test]
    fn skipped_files_are_described_by_kind() {
        assert_eq!(SkippedCounts::default().describe(), None);
        let some = SkippedCounts { symbolic_links: 1, special_files: 2 };
        assert_eq!(some.describe().as_deref(), Some("1 symbolic link and 2 special files"));
    }
}
