//! The rule for local files and directories, and for the members of an archive.
//!
//! The mode of a new entry is meant for `open` or `mkdir`, so that the kernel applies the umask or the directory's
//! default ACL, and the entry is never more open than at the end. A stored ACL counts with its narrow mode.

use std::collections::BTreeMap;

use crate::acl::{Acl, Permissions, Subject};
use crate::metadata::{EXECUTABLE, with_executable};

const PERMISSION_BITS: u32 = 0o777;
const STICKY: u32 = 0o1000;
/// Later runs must scan a directory.
const OWNER_SCANS: u32 = 0o500;
const GROUP_AND_OTHERS: [u32; 2] = [0o070, 0o007];
const SEARCH: u32 = 0o111;

fn narrow_mode(stored: &BTreeMap<String, String>) -> Option<u32> {
    Permissions::from_stored(stored).as_ref().map(Permissions::narrow_mode)
}

/// The mode that a program asks for when it creates a file, with the execute bits if `stored` is executable.
pub fn usual_file_mode(stored: &BTreeMap<String, String>) -> u32 {
    with_executable(0o666, stored.contains_key(EXECUTABLE))
}

/// The mode of a new copy of the file with the metadata `stored`. Without a stored mode, the copy gets `usual`.
pub fn new_file_mode(stored: &BTreeMap<String, String>, usual: u32) -> u32 {
    narrow_mode(stored).map_or(usual, |mode| mode & with_executable(usual, true)) & PERMISSION_BITS
}

/// Like [`new_file_mode`], for a directory.
pub fn new_directory_mode(stored: &BTreeMap<String, String>, usual: u32) -> u32 {
    let usual = usual & PERMISSION_BITS;
    narrow_mode(stored).map_or(usual, |mode| (mode & (usual | STICKY)) | OWNER_SCANS)
}

/// The bits that new entries must lack below a directory that keeps the mode `kept`, and stands for the directory with
/// the metadata `stored`. Those whom only the stored directory kept out would otherwise reach them.
pub fn withheld_below(stored: &BTreeMap<String, String>, kept: u32) -> u32 {
    let gained = narrow_mode(stored).map_or(0, |mode| kept & !mode & SEARCH);
    GROUP_AND_OTHERS.into_iter().filter(|class| gained & class != 0).sum()
}

/// The ids of a replaced file that its writer may not give to the new file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostIds {
    /// The owner.
    pub uid: Option<u32>,
    /// The group.
    pub gid: Option<u32>,
}

/// The permissions of a file that replaces one with the permissions `old`. Entries of its ACL keep the rights of a
/// `lost` owner or group, and the group that takes over gains nothing.
pub fn of_replacement(old: &Permissions, lost: LostIds) -> Permissions {
    let mode = old.mode() & PERMISSION_BITS;
    let [owner, mask, others] = [6, 3, 0].map(|shift| (mode >> shift) & 0o7);
    let uid = lost.uid.filter(|uid| *uid != 0);
    let gid = lost.gid.filter(|_| old.acl().is_some() || mask != others);
    if uid.is_none() && gid.is_none() {
        return old.clone().with_mode(mode);
    }
    // The entries of the group class, each with its effective rights, because the mask may have to grow.
    let mut entries = old.acl().map_or_else(|| BTreeMap::from([(Subject::OwningGroup, mask)]), |acl| acl.0.clone());
    entries.retain(|subject, _| !matches!(subject, Subject::Owner | Subject::Mask | Subject::Others));
    entries.values_mut().for_each(|rights| *rights &= mask);
    if let Some(gid) = gid {
        let groups = entries.iter().filter(|(subject, _)| !matches!(subject, Subject::User(_)));
        let least = groups.fold(others, |least, (_, rights)| least & rights);
        let former = entries.insert(Subject::OwningGroup, least).unwrap_or(0);
        *entries.entry(Subject::Group(gid)).or_default() |= former;
    }
    entries.extend(uid.map(|uid| (Subject::User(uid), owner)));
    // Linux ignores an ACL whose mask is empty, and would give its users and groups the rights of the others.
    let mask = entries.values().fold(others, |mask, rights| mask | rights);
    entries.extend([(Subject::Owner, owner), (Subject::Mask, mask), (Subject::Others, others)]);
    Permissions::from_acl(Acl(entries), 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{ACL, MODE};

    fn stored(mode: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(MODE.to_owned(), mode.to_owned())])
    }

    #[test]
    fn new_entry_gets_at_most_its_stored_mode() {
        assert_eq!(new_file_mode(&stored("6744"), 0o666), 0o744);
        assert_eq!(new_file_mode(&stored("0775"), 0o640), 0o750);
        assert_eq!(new_file_mode(&stored("no mode"), 0o666), 0o666);
        assert_eq!(new_directory_mode(&stored("3770"), 0o777), 0o1770);
        assert_eq!(new_directory_mode(&BTreeMap::new(), 0o755), 0o755);
        let denies_one_user = BTreeMap::from([(ACL.to_owned(), "u::rw-,u:7:---,g::r--,m::rw-,o::r--".to_owned())]);
        assert_eq!(new_file_mode(&denies_one_user, 0o666), 0o600);
    }

    #[test]
    fn only_a_class_that_gains_entry_to_a_directory_is_withheld() {
        assert_eq!(withheld_below(&stored("0700"), 0o755), 0o077);
        assert_eq!(withheld_below(&stored("0750"), 0o755), 0o007);
        assert_eq!(withheld_below(&stored("0700"), 0o700), 0);
        assert_eq!(withheld_below(&BTreeMap::new(), 0o777), 0);
    }

    #[test]
    fn lost_owner_and_group_keep_their_rights() {
        let lost = LostIds { uid: Some(7), gid: Some(8) };
        let acl = |old| of_replacement(&old, lost).acl().unwrap().to_string();
        assert_eq!(acl(Permissions::new(0o640, None)), "u::rw-,u:7:rw-,g::---,g:8:r--,m::rw-,o::---");
        let masked = Permissions::from_acl("u::rw-,u:9:rwx,g::---,m::r--,o::r--".parse().unwrap(), 0);
        assert_eq!(acl(masked), "u::rw-,u:7:rw-,u:9:r--,g::---,g:8:---,m::rw-,o::r--");
        let of_root = LostIds { uid: Some(0), gid: Some(0) };
        assert_eq!(of_replacement(&Permissions::new(0o4755, None), of_root), Permissions::new(0o755, None));
    }
}
