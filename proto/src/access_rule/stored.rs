//! The rule for entries that a copy or a restore stores in DBFS.
//!
//! - An existing directory keeps its owner, mode, ACLs and attributes ([`of_existing_directory`]).
//! - A new directory gets those of its source, before anything is stored in it.
//! - A restored entry and its missing parents get back their own, and inherit nothing.
//! - A parent whose own are lost is private ([`of_lost_directory`]).

use std::collections::BTreeMap;

use crate::acl::Permissions;
use crate::metadata::{MODE, OF_ACLS, UID, WEBDAV_PREFIX};
use crate::names::v1::ExistingDirectory;

type Entries = BTreeMap<String, String>;

/// The mode that a mount shows for a directory without a stored one.
const DIRECTORY_MODE: u32 = 0o755;
const PRIVATE_MODE: u32 = 0o700;
const SET_GID: u32 = 0o2000;

/// The entries to write to an existing directory that has `current`, for a writer who brings `written`. Empty if the
/// directory does not change.
pub fn of_existing_directory(existing: ExistingDirectory, mut current: Entries, written: Entries) -> Entries {
    match existing {
        ExistingDirectory::Keep => Entries::new(),
        ExistingDirectory::Update if !written.is_empty() => {
            current.retain(|key, _| !(written.contains_key(MODE) && OF_ACLS.contains(&key.as_str())));
            current.extend(written);
            current
        }
        ExistingDirectory::Update | ExistingDirectory::Replace => written,
    }
}

/// The entries of a directory that WebDAV has replaced with `source`. The protocol replaces only its own properties.
pub fn of_replaced_directory(replaced: &Entries, source: &Entries) -> Entries {
    let kept = replaced.iter().filter(|(key, _)| !key.starts_with(WEBDAV_PREFIX));
    let properties = source.iter().filter(|(key, _)| key.starts_with(WEBDAV_PREFIX));
    kept.chain(properties).map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// The entries of a directory that is recreated for the recovered `file`, and has `inherited` those of its parent.
///
/// The file's mode says nothing about the lost directory, which may have been all that protected it. Nor does the
/// file's owner: as the owner of `home`, she could replace the directories of others. So the directory keeps its
/// parent's owner only if the file has that owner too. Otherwise it belongs to the user who mounts.
pub fn of_lost_directory(mut inherited: Entries, file: &Entries) -> Entries {
    let owner = |entries: &Entries| entries.get(UID)?.parse::<u32>().ok();
    if owner(&inherited) != owner(file) {
        inherited.remove(UID);
    }
    let usual = Permissions::from_stored(&inherited).unwrap_or_else(|| Permissions::new(DIRECTORY_MODE, None));
    let mode = PRIVATE_MODE | (usual.mode() & SET_GID);
    inherited.extend(usual.with_mode(mode).to_stored());
    inherited
}

/// Whether an existing directory gets its `restored` entries before its content is restored. One that the restore
/// opens up gets them afterwards, when the files that were added to it are gone.
pub fn precedes_content(restored: &Entries, current: &Entries) -> bool {
    let mode = |entries| Permissions::from_stored(entries).map_or(DIRECTORY_MODE, |it| it.mode());
    mode(restored) & !mode(current) & 0o077 == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{ACL, MODIFIED_NANOS, UID};

    fn entries(pairs: &[(&str, &str)]) -> Entries {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn update_changes_only_the_written_entries_and_a_mode_replaces_the_acl() {
        let current = entries(&[(UID, "5"), (MODE, "0700"), (ACL, "list"), ("user.a", "b")]);
        let update = |written| of_existing_directory(ExistingDirectory::Update, current.clone(), entries(written));
        assert_eq!(update(&[(MODE, "0750")]), entries(&[(UID, "5"), (MODE, "0750"), ("user.a", "b")]));
        assert_eq!(update(&[(MODIFIED_NANOS, "1")]).len(), 5);
        assert!(update(&[]).is_empty());
    }

    #[test]
    fn lost_directory_is_private_and_keeps_only_the_owner_of_its_file() {
        let inherited = entries(&[(UID, "+5"), (MODE, "2770"), (ACL, "u::rwx,u:7:rwx,g::rwx,m::rwx,o::---")]);
        let of_file = |uid| of_lost_directory(inherited.clone(), &entries(&[(UID, uid), (MODE, "0644")]));
        let private = [(MODE, "2700"), (ACL, "u::rwx,u:7:rwx,g::rwx,m::---,o::---")];
        assert_eq!(of_file("6"), entries(&private));
        assert_eq!(of_file("5"), entries(&[private[0], private[1], (UID, "+5")]));
    }

    #[test]
    fn only_a_narrower_mode_precedes_the_content() {
        let private = entries(&[(MODE, "0700")]);
        assert!(precedes_content(&private, &Entries::new()));
        assert!(!precedes_content(&Entries::new(), &private));
    }
}
