//! The rules for owners and ACLs, from feature level `POSIX_ACCESS` on. They extend those of `update.rs`.
//!
//! Invariants: a stored ACL has its narrow mode beside it (`proto::acl`). The mode and the ACLs travel together, so a
//! writer who sets a mode inherits no ACL, neither from the replaced file nor from the directory.

use proto::acl::{Acl, Permissions};
use proto::metadata::{
    ACL, DEFAULT_ACL, EXECUTABLE, GID, IMPLIED_ID_PREFIX, MODE, NT_ACL, OF_ACCESS, OF_ACLS, SYMLINK, TYPE, UID,
};
use proto::mounts::v1::{Pair, SeenMetadata};
use proto::names_log::v1 as log;

use crate::core::refusal::Refusal;
use crate::core::update::{self, Entries, to_log, to_map};

const SET_GID: u32 = 0o2000;

/// The entries of a new file in a directory with the entries `parent`.
pub(crate) fn of_new_file(written: &[log::Metadata], parent: &[log::Metadata]) -> Result<Vec<log::Metadata>, Refusal> {
    if parent.is_empty() {
        return Ok(written.to_vec());
    }
    let parent = to_map(parent);
    let mut entries = with_owner(to_map(written), &parent);
    let is_link = entries.get(TYPE).is_some_and(|kind| kind == SYMLINK);
    if let Some(default) = Acl::stored_default(&parent).filter(|_| !is_link && !sets_permissions(&entries)) {
        let mode = if entries.contains_key(EXECUTABLE) { 0o777 } else { 0o666 };
        entries.extend(Permissions::inherit(&default, mode).to_stored());
    }
    to_log(entries)
}

/// The entries of a new directory in `parent`. Without `written`, they also hold for all new directories below it.
pub(crate) fn of_new_directory(
    written: &[log::Metadata],
    parent: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let parent = to_map(parent);
    let written = to_map(written);
    let set_gid_mode = mode_with_set_gid(&parent).filter(|_| !written.contains_key(GID));
    let mut entries = with_owner(written, &parent);
    if !sets_permissions(&entries) {
        if let Some(default) = Acl::stored_default(&parent) {
            entries.extend(Permissions::inherit(&default, 0o777).to_stored());
            entries.entry(DEFAULT_ACL.to_owned()).or_insert_with(|| default.to_string());
        } else if let Some(mode) = set_gid_mode {
            // The bit needs a mode, and the writer has no umask.
            entries.extend(Permissions::new(mode, None).to_stored());
        }
    }
    if set_gid_mode.is_some() {
        add_set_gid(&mut entries);
    }
    to_log(entries)
}

/// Like [`update::keep_directory_access`]. `--preserve` does not carry the set-group-id bit, so that stays too.
/// Empty if the directory does not change.
pub(crate) fn keep_directory_access(
    written: &[log::Metadata],
    current: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let written = normalize(written)?;
    if written.is_empty() {
        return Ok(written);
    }
    let kept = to_map(current);
    let mut entries = with_acls(to_map(&written), &kept);
    if mode_with_set_gid(&kept).is_some() {
        add_set_gid(&mut entries);
    }
    update::keep_directory_access(&to_log(entries)?, current)
}

/// Like [`update::keep_access`].
pub(crate) fn keep_access(written: &[log::Metadata], current: &[log::Metadata]) -> Result<Vec<log::Metadata>, Refusal> {
    let written = widen(to_map(written));
    let current = widen(to_map(current));
    let kept = update::keep_access(&to_log(with_acls(written, &current))?, &to_log(current)?)?;
    to_log(narrow(to_map(&kept)))
}

/// Adds the Windows ACL of the file `current`, unless `written` has one. A new mode does not remove it, because most
/// writers cannot have one, and its deny entries would be lost.
pub(crate) fn keep_nt_acl(
    written: Vec<log::Metadata>,
    current: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let Some(kept) = current.iter().find(|entry| entry.key == NT_ACL) else { return Ok(written) };
    let mut entries = to_map(&written);
    entries.entry(NT_ACL.to_owned()).or_insert_with(|| kept.value.clone());
    to_log(entries)
}

/// Like [`update::merge`]. A `chmod` on one side applies to the ACL of the other.
pub(crate) fn merge(
    written: &[log::Metadata],
    seen: &SeenMetadata,
    current: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let seen = widen(seen.entries.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect());
    let seen = SeenMetadata { entries: seen.into_iter().map(|(key, value)| Pair { key, value }).collect() };
    let merged = update::merge(&to_log(widen(to_map(written)))?, &seen, &to_log(widen(to_map(current)))?)?;
    to_log(narrow(to_map(&merged)))
}

/// Like [`update::restrict_mode`]. Unless both have the same ACL, only the narrow modes remain to be compared.
pub(crate) fn restrict_access(
    entries: &[log::Metadata],
    limit: &[log::Metadata],
) -> Result<Vec<log::Metadata>, Refusal> {
    let mut entries = to_map(&normalize(entries)?);
    let limit = normalize(limit)?;
    if entries.get(ACL) != to_map(&limit).get(ACL) {
        entries.remove(ACL);
    }
    update::restrict_mode(&to_log(entries)?, &limit)
}

/// The entries after a change in place that has `set` some of them. A mode without an ACL is a `chmod`.
pub(crate) fn after_change(entries: &[log::Metadata], set: &[Pair]) -> Result<Vec<log::Metadata>, Refusal> {
    let sets = |key| set.iter().any(|pair| pair.key == key);
    let entries = to_map(entries);
    to_log(narrow(if sets(MODE) && !sets(ACL) { entries } else { widen(entries) }))
}

/// The entries as they are stored. An empty mode, owner or group has only declined inheritance, and is removed.
pub(crate) fn normalize(entries: &[log::Metadata]) -> Result<Vec<log::Metadata>, Refusal> {
    let declines = |entry: &log::Metadata| entry.value.is_empty() && OF_ACCESS.contains(&entry.key.as_str());
    let kept: Vec<log::Metadata> = entries.iter().filter(|entry| !declines(entry)).cloned().collect();
    if kept.iter().any(|entry| entry.key == ACL) { to_log(narrow(widen(to_map(&kept)))) } else { Ok(kept) }
}

fn sets_permissions(entries: &Entries) -> bool {
    entries.contains_key(MODE) || entries.contains_key(ACL)
}

fn with_owner(entries: Entries, parent: &Entries) -> Entries {
    let ids = [UID, GID].into_iter().filter_map(|key| Some((key, parent.get(key)?.parse::<u32>().ok()?)));
    ids.map(|(key, id)| (key.to_owned(), format!("{IMPLIED_ID_PREFIX}{id}"))).chain(entries).collect()
}

fn with_acls(written: Entries, current: &Entries) -> Entries {
    if sets_permissions(&written) {
        return written;
    }
    let acls = OF_ACLS.into_iter().filter_map(|key| Some((key.to_owned(), current.get(key)?.clone())));
    acls.chain(written).collect()
}

fn mode_with_set_gid(entries: &Entries) -> Option<u32> {
    Permissions::from_stored(entries).map(|it| it.narrow_mode()).filter(|mode| mode & SET_GID != 0)
}

fn add_set_gid(entries: &mut Entries) {
    if let Some(permissions) = Permissions::from_stored(entries) {
        let mode = permissions.mode() | SET_GID;
        entries.extend(permissions.with_mode(mode).to_stored());
    }
}

/// Replaces a narrow mode by the one that `stat` shows, on which the rules of `update.rs` work.
fn widen(mut entries: Entries) -> Entries {
    if let Some(permissions) = Permissions::from_stored(&entries).filter(|_| entries.contains_key(ACL)) {
        entries.remove(ACL);
        entries.extend(permissions.to_stored());
        entries.insert(MODE.to_owned(), format!("{:04o}", permissions.mode()));
    }
    entries
}

/// Reverses [`widen`], and applies the mode to the ACL.
fn narrow(mut entries: Entries) -> Entries {
    let mode = entries.get(MODE).and_then(|text| u32::from_str_radix(text, 8).ok());
    if let Some((mode, acl)) = mode.zip(entries.get(ACL).and_then(|text| text.parse().ok())) {
        entries.extend(Permissions::new(mode, Some(acl)).to_stored());
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mode 0660. User 7 may write, and the owning group nothing.
    const SHARED: &str = "mode=0600 acl=u::rw-,u:7:rw-,g::---,m::rw-,o::---";
    const READ_ONLY: &str = "mode=0600 acl=u::rw-,u:7:rw-,g::---,m::r--,o::---";
    const OTHER: &str = "mode=0600 acl=u::rw-,u:8:rw-,g::---,m::rw-,o::---";

    fn parse(text: &str) -> Vec<log::Metadata> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        to_log(pairs.map(|(key, value)| (format!("posix.{key}"), value.to_owned())).collect()).unwrap()
    }

    #[test]
    fn merge_keeps_the_acl_of_one_side_and_the_mode_of_the_other() {
        for [seen, written, current, expected] in [
            ["", "", SHARED, SHARED],
            [SHARED, SHARED, OTHER, OTHER],
            [SHARED, "mode=0644", SHARED, "mode=0644"],
            [SHARED, SHARED, "mode=0640", "mode=0640"],
            ["mode=0600", "mode=0640", SHARED, READ_ONLY],
            ["mode=0600", SHARED, "mode=0640", READ_ONLY],
            [OTHER, "mode=0600 acl=u::rw-,u:8:rw-,g::---,m::r--,o::---", SHARED, READ_ONLY],
        ] {
            let entries = parse(seen).into_iter().map(|it| Pair { key: it.key, value: it.value }).collect();
            let merged = merge(&parse(written), &SeenMetadata { entries }, &parse(current)).unwrap();
            assert_eq!(merged, parse(expected), "{seen} | {written} | {current}");
        }
    }

    #[test]
    fn conflict_copy_has_an_acl_only_if_both_files_have_it() {
        for [entries, limit, expected] in
            [[SHARED, SHARED, SHARED], [SHARED, OTHER, "mode=0600"], ["mode=0660", SHARED, "mode=0600"]]
        {
            assert_eq!(restrict_access(&parse(entries), &parse(limit)).unwrap(), parse(expected));
        }
    }

    #[test]
    fn directory_keeps_its_acls_unless_the_writer_sets_a_mode() {
        let current = "uid=7 mode=2700 acl=u::rwx,u:7:rwx,g::---,m::rwx,o::--- default-acl=u::rwx,g::---,o::---";
        assert_eq!(keep_directory_access(&parse("a=1"), &parse(current)).unwrap(), parse(&format!("a=1 {current}")));
        assert_eq!(keep_directory_access(&parse("mode=0755"), &parse(current)).unwrap(), parse("uid=7 mode=2755"));
    }
}
