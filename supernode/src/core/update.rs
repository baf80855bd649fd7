//! Decides what a file keeps when its content is replaced (P13).
//!
//! Invariant (P15): new content changes a file's mode, owner and group only if its writer asks for that. The decision
//! is made from the file as it is at the commit, because another client may change it during the upload.

use std::collections::BTreeMap;

use prost::Message;
use proto::error::ErrorCode;
use proto::metadata::{
    CONTENT_TYPE, EXECUTABLE, MODE, MODIFIED_NANOS, OF_ACCESS, OF_CONTENT, TRUE, describes_content, has_executable_bit,
    with_executable,
};
use proto::mounts::v1::SeenMetadata;
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, Digests};

use crate::core::metadata::{Limits, Metadata};
use crate::core::refusal::Refusal;

/// The set-user-id and set-group-id bits.
const PRIVILEGES: u32 = 0o6000;
const OWNER_EXECUTES: u32 = 0o100;
/// Leaves room for the framing, and for the entries that the supernodes derive.
const SEEN_BYTES_MAX: usize = proto::metadata::BYTES_MAX + 1024;

pub(crate) type Entries = BTreeMap<String, String>;

/// Removes the entries that describe the old content, and that the writer has only copied from `old`.
pub(crate) fn drop_stale_entries(entries: &mut Vec<log::Metadata>, old: &log::MetadataList) {
    entries.retain(|entry| !(OF_CONTENT.contains(&entry.key.as_str()) && old.entries.contains(entry)));
}

/// Adds the content type, the headers and the tags of `old` to a new version. A content type in `entries` replaces the
/// old one.
pub(crate) fn inherit(entries: &mut Vec<log::Metadata>, attributes: &mut Attributes, old: &log::MetadataList) {
    let content_type = |all: &[log::Metadata]| all.iter().find(|entry| entry.key == CONTENT_TYPE).cloned();
    let (new_type, old_type) = (content_type(entries), content_type(&old.entries));
    let Attributes { mut headers, tags, digests, .. } = old.attributes.clone().unwrap_or_default();
    if new_type.is_none() {
        entries.extend(old_type);
        entries.sort_by(|left, right| left.key.cmp(&right.key));
    } else if new_type != old_type {
        headers.retain(|header| header.name != CONTENT_TYPE);
    }
    (attributes.headers, attributes.tags) = (headers, tags);
    // Empty digests still mark the file as an S3 object.
    attributes.digests = attributes.digests.take().or(digests.map(|_| Digests::default()));
}

pub(crate) fn check_seen(seen: &SeenMetadata) -> Result<(), Refusal> {
    if seen.encoded_len() > SEEN_BYTES_MAX {
        return Err(Refusal::invalid(ErrorCode::Metadata, "the earlier metadata is larger than that of any file"));
    }
    Ok(())
}

/// Applies the differences between `seen` and `written` to `current`. If both sides have changed an entry, the current
/// value stays, except that a mode keeps only the bits that both allow.
pub(crate) fn merge(
    written: &[log::Metadata],
    seen: &SeenMetadata,
    current: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let written = to_map(written);
    let current = to_map(current);
    let seen: Entries = seen.entries.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect();
    let choose = |key: &String| {
        let writer_decides = key == MODIFIED_NANOS || describes_content(key) || current.get(key) == seen.get(key);
        let source = if writer_decides { &written } else { &current };
        Some((key.clone(), source.get(key)?.clone()))
    };
    let mut merged: Entries = written.keys().chain(current.keys()).filter_map(choose).collect();
    if current.get(MODE) != seen.get(MODE) {
        let allowed = if written.get(MODE) == seen.get(MODE) { u32::MAX } else { mode_of(&written) };
        set_mode(&mut merged, mode_of(&current) & allowed);
    }
    to_log(merged)
}

/// Adds the mode, the owner and the group of the directory `current`, where `written` lacks them.
pub(crate) fn keep_directory_access(
    written: &[log::Metadata],
    current: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    to_log(with_access(to_map(written), to_map(current)))
}

/// Adds the mode, the owner and the group of the file `current`, where `written` lacks them. As on a local disk, new
/// content does not inherit the set-user-id and set-group-id bits.
pub(crate) fn keep_access(written: &[log::Metadata], current: &[log::Metadata]) -> Result<Vec<log::Metadata>, Refusal> {
    let mut written = to_map(written);
    let current = to_map(current);
    if current.contains_key(MODE) && !written.contains_key(MODE) {
        let mut mode = mode_of(&current) & !PRIVILEGES;
        if written.contains_key(EXECUTABLE) && mode & OWNER_EXECUTES == 0 {
            mode = with_executable(mode, true);
        }
        if has_executable_bit(&written) {
            // `dbfs sync` must find the executable flag that it wrote, or it would send the file again.
            written.insert(MODE.to_owned(), format!("{mode:04o}"));
        } else {
            set_mode(&mut written, mode);
        }
    }
    to_log(with_access(written, current))
}

/// Clears the bits of the mode in `entries` that the mode in `limit` lacks.
pub(crate) fn restrict_mode(entries: &[log::Metadata], limit: &[log::Metadata]) -> Result<Vec<log::Metadata>, Refusal> {
    let mut entries = to_map(entries);
    let mode = mode_of(&entries) & mode_of(&to_map(limit));
    if mode != mode_of(&entries) {
        set_mode(&mut entries, mode);
    }
    to_log(entries)
}

fn with_access(written: Entries, mut current: Entries) -> Entries {
    current.retain(|key, _| OF_ACCESS.contains(&key.as_str()));
    current.extend(written);
    current
}

/// The mode that a mount shows for a file.
fn mode_of(entries: &Entries) -> u32 {
    let stored = entries.get(MODE).and_then(|text| u32::from_str_radix(text, 8).ok());
    stored.unwrap_or_else(|| with_executable(0o644, entries.contains_key(EXECUTABLE)))
}

fn set_mode(entries: &mut Entries, mode: u32) {
    entries.insert(MODE.to_owned(), format!("{mode:04o}"));
    entries.remove(EXECUTABLE);
    entries.extend((mode & OWNER_EXECUTES != 0).then(|| (EXECUTABLE.to_owned(), TRUE.to_owned())));
}

pub(crate) fn to_map(entries: &[log::Metadata]) -> Entries {
    entries.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect()
}

pub(crate) fn to_log(entries: Entries) -> Result<Vec<log::Metadata>, Refusal> {
    Metadata::new(entries, Limits::Size).map(Metadata::into_log)
}

#[cfg(test)]
mod tests {
    use proto::mounts::v1::Pair;

    use super::*;

    fn parse(text: &str) -> Vec<log::Metadata> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        to_log(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()).unwrap()
    }

    #[test]
    fn merge_keeps_the_changes_of_both_sides() {
        for [seen, written, current, expected] in [
            ["a=1 b=1", "a=1 b=1", "a=2 c=2", "a=2 c=2"],
            ["a=1 b=1", "a=2 c=2", "a=1 b=1", "a=2 c=2"],
            ["a=1", "a=2", "a=3", "a=3"],
            ["", "dbfs.modified-nanos=1", "dbfs.modified-nanos=2 md5chksum=x", "dbfs.modified-nanos=1"],
            ["posix.mode=0600", "posix.mode=0600", "posix.mode=0666", "posix.mode=0666"],
            ["posix.mode=4755", "posix.mode=0755 dbfs.executable=true", "posix.mode=4660", "posix.mode=0640"],
        ] {
            let entries = parse(seen).into_iter().map(|it| Pair { key: it.key, value: it.value }).collect();
            assert_eq!(merge(&parse(written), &SeenMetadata { entries }, &parse(current)).unwrap(), parse(expected));
        }
    }

    #[test]
    fn replacement_keeps_the_access_that_its_writer_does_not_set() {
        for [written, current, expected] in [
            ["a=1", "b=1 posix.mode=0600 posix.uid=7", "a=1 posix.mode=0600 posix.uid=7"],
            ["posix.mode=0644", "posix.mode=0600 posix.gid=7", "posix.mode=0644 posix.gid=7"],
            ["", "posix.mode=6750", "posix.mode=0750 dbfs.executable=true"],
            ["dbfs.executable=true", "posix.mode=0640", "posix.mode=0750 dbfs.executable=true"],
            ["dbfs.modified-nanos=1", "posix.mode=0700", "posix.mode=0700 dbfs.modified-nanos=1"],
        ] {
            assert_eq!(keep_access(&parse(written), &parse(current)).unwrap(), parse(expected));
        }
    }
}
