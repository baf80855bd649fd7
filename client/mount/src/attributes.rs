//! POSIX attributes, and the metadata entries that store them.
//!
//! Invariant (P13): modes, times and links use the keys of `dbfs upload --preserve`. A malformed entry counts as
//! absent.

pub(crate) mod access;
pub(crate) mod xattrs;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use proto::metadata::{
    DEVICE, EXECUTABLE, GID, MODIFIED_NANOS, OF_CONTENT, PREFIX, S3_MODIFIED, SYMLINK, TYPE, UID, recorded_mtime_nanos,
};
use proto::mounts::v1::{Pair, SeenMetadata};

const ACCESSED_NANOS: &str = "posix.accessed-nanos";
/// The room that extended attributes leave for the keys above.
const RESERVED_ENTRIES: usize = 7;
const RESERVED_BYTES: usize = 256;

pub(crate) const LINK_BYTES_MAX: u64 = 4095;
pub(crate) const DEFAULT_UMASK: u32 = 0o022;
const SET_UID: u32 = 0o4000;
pub(crate) const SET_GID: u32 = 0o2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Symlink,
    Fifo,
    Socket,
    CharacterDevice,
    BlockDevice,
}

/// The kinds that are stored as files, with their values of [`TYPE`].
const STORED_KINDS: [(Kind, &str); 5] = [
    (Kind::Symlink, SYMLINK),
    (Kind::Fifo, "fifo"),
    (Kind::Socket, "socket"),
    (Kind::CharacterDevice, "character-device"),
    (Kind::BlockDevice, "block-device"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

/// The ids of `--uid` and `--gid`. They replace the stored ids that have [`proto::metadata::IMPLIED_ID_PREFIX`], so
/// that volumes with different ids can share files.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnerOverride {
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

/// The answer to `stat`. Times are nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// The inode number.
    pub number: u64,
    pub kind: Kind,
    pub size: u64,
    pub mode: u32,
    pub owner: Owner,
    pub device: u32,
    pub accessed: i64,
    pub modified: i64,
    pub changed: i64,
    /// The number of names. A directory has at most one.
    pub links: u32,
    /// How long the kernel may cache the name and the attributes.
    pub valid_for: Duration,
}

/// A file, directory, link or special file to create.
#[derive(Clone, Debug)]
pub struct NewEntry {
    pub kind: Kind,
    pub mode: u32,
    /// Applies to `mode`, unless the directory has a default ACL.
    pub umask: u32,
    pub owner: Owner,
    pub device: u32,
    /// The target of a symbolic link.
    pub link: Vec<u8>,
}

impl NewEntry {
    pub const fn new(kind: Kind, mode: u32, owner: Owner) -> Self {
        Self { kind, mode, umask: 0, owner, device: 0, link: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Time {
    Now,
    /// Nanoseconds since 1970.
    At(i64),
}

/// The arguments of `chmod`, `chown`, `truncate` and `utimes`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AttributeChange {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    pub accessed: Option<Time>,
    pub modified: Option<Time>,
    /// Clears the set-user-id and set-group-id bits.
    pub drops_privileges: bool,
}

/// Metadata entries to set or, with `None`, to remove.
pub(crate) type Edit = BTreeMap<String, Option<String>>;

/// The metadata of a file or directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Properties {
    /// Without the keys that the supernodes derive, and without the modification time.
    entries: BTreeMap<String, String>,
    /// The stored entries, while `entries` has changes that wait for the content.
    seen: Option<Vec<Pair>>,
    pub(crate) modified: i64,
    pub(crate) changed: i64,
}

impl Properties {
    /// `modified` applies if the entries have no time.
    pub(crate) fn from_stored(shown: impl IntoIterator<Item = (String, String)>, modified: i64, changed: i64) -> Self {
        let mut entries: BTreeMap<String, String> = shown.into_iter().collect();
        let modified = recorded_mtime_nanos(&entries).unwrap_or(modified);
        entries.retain(|key, _| !key.starts_with(PREFIX) || key == EXECUTABLE);
        Self { entries, seen: None, modified, changed }
    }

    /// The properties of a new entry in this directory, which has the attributes `own`.
    pub(crate) fn of_child(&self, own: &Attributes, new: &NewEntry, default: Owner, now: i64) -> Self {
        let kind = STORED_KINDS.iter().find(|(kind, _)| *kind == new.kind);
        let mut edit = self.access_of_child(own, new, default);
        edit.insert(TYPE.to_owned(), kind.map(|(_, text)| (*text).to_owned()));
        edit.insert(DEVICE.to_owned(), (new.device != 0).then(|| new.device.to_string()));
        let mut properties = Self { modified: now, ..Self::default() };
        properties.apply(&edit, now);
        properties
    }

    /// The kind of a stored file of `size` bytes.
    pub(crate) fn kind_of_file(&self, size: u64) -> Kind {
        let stored = self.entries.get(TYPE).and_then(|stored| STORED_KINDS.iter().find(|(_, text)| text == stored));
        match stored.map(|(kind, _)| *kind) {
            Some(Kind::Symlink) if (1..=LINK_BYTES_MAX).contains(&size) => Kind::Symlink,
            Some(special) if special != Kind::Symlink && size == 0 => special,
            _ => Kind::File,
        }
    }

    /// The caller fills in the fields that are not metadata.
    pub(crate) fn to_attributes(&self, kind: Kind, default: Owner, umask: u32) -> Attributes {
        let stored_mode = self.permissions().map(|permissions| permissions.mode());
        let is_executable = kind == Kind::Directory || self.entries.contains_key(EXECUTABLE);
        let widest_mode = if is_executable { 0o777 } else { 0o666 };
        let mode = stored_mode.unwrap_or(widest_mode & !umask);
        // The kernel takes -1 for "no id".
        let id = |key, default| self.parse(key).filter(|id| *id != u32::MAX).unwrap_or(default);
        Attributes {
            number: 0,
            kind,
            size: 0,
            mode: if kind == Kind::Symlink { 0o777 } else { mode },
            owner: Owner { uid: id(UID, default.uid), gid: id(GID, default.gid) },
            device: self.parse(DEVICE).unwrap_or(0),
            accessed: self.parse(ACCESSED_NANOS).unwrap_or(self.modified),
            modified: self.modified,
            changed: self.changed,
            links: 1,
            valid_for: Duration::ZERO,
        }
    }

    fn parse<T: FromStr>(&self, key: &str) -> Option<T> {
        self.entries.get(key)?.parse().ok()
    }

    /// The metadata of a new version or directory. Entries that describe earlier content are left out.
    pub(crate) fn to_pairs(&self) -> Vec<Pair> {
        let kept = self.entries.iter().filter(|(key, _)| !OF_CONTENT.contains(&key.as_str()));
        let time = Pair { key: MODIFIED_NANOS.to_owned(), value: self.modified.to_string() };
        kept.map(|(key, value)| Pair { key: key.clone(), value: value.clone() }).chain([time]).collect()
    }

    /// The stored metadata from which [`Properties::to_pairs`] is derived.
    pub(crate) fn to_seen(&self) -> SeenMetadata {
        SeenMetadata { entries: self.seen.clone().unwrap_or_else(|| self.to_pairs()) }
    }

    /// Applies an edit that the supernodes do not have yet.
    pub(crate) fn apply_unsent(&mut self, edit: &Edit, now: i64) {
        let seen = self.to_seen().entries;
        self.apply(edit, now);
        self.seen = Some(seen);
    }

    /// Records that the supernodes have received `sent`, an earlier result of [`Properties::to_pairs`].
    pub(crate) fn mark_sent(&mut self, sent: &[Pair]) {
        self.seen = (self.seen.is_some() && self.to_pairs() != sent).then(|| sent.to_vec());
    }

    /// Takes over the entries of `stored`, unless some are changed here. The times stay.
    pub(crate) fn follow_entries(&mut self, stored: Self) {
        if self.seen.is_none() {
            self.entries = stored.entries;
        }
    }

    pub(crate) fn apply(&mut self, edit: &Edit, now: i64) {
        if let Some(seen) = &mut self.seen {
            seen.retain(|pair| !edit.contains_key(&pair.key));
            seen.extend(pairs_set_by(edit));
        }
        for (key, value) in edit {
            match value {
                Some(value) if key == MODIFIED_NANOS => self.modified = value.parse().unwrap_or(now),
                Some(value) => drop(self.entries.insert(key.clone(), value.clone())),
                None => drop(self.entries.remove(key)),
            }
        }
        self.changed = now;
    }

    /// Records a change of the content, or of a directory's names.
    pub(crate) const fn touch(&mut self, now: i64) {
        self.modified = now;
        self.changed = now;
    }
}

impl AttributeChange {
    /// The edit that makes this change, apart from the size, to a file with `stored` and the attributes `old`.
    pub(crate) fn to_edit(self, stored: &Properties, old: &Attributes, default: Owner, now: i64) -> Edit {
        let privileges = SET_UID | if old.mode & 0o010 == 0 { 0 } else { SET_GID };
        let dropped = (self.drops_privileges && old.mode & privileges != 0).then_some(old.mode & !privileges);
        let mut edit = stored.edit_owner(self.uid, self.gid, default);
        edit.extend(self.mode.or(dropped).into_iter().flat_map(|mode| stored.edit_mode(old.kind, mode)));
        let nanos = |time| if let Time::At(nanos) = time { nanos } else { now };
        let accessed = self.accessed.map(nanos);
        let modified = self.modified.map(nanos);
        if let Some(modified) = modified {
            edit.extend([(MODIFIED_NANOS.to_owned(), Some(modified.to_string())), (S3_MODIFIED.to_owned(), None)]);
        }
        if accessed.or(modified).is_some() {
            let accessed = accessed.unwrap_or(old.accessed);
            let differs = accessed != modified.unwrap_or(stored.modified);
            edit.insert(ACCESSED_NANOS.to_owned(), differs.then(|| accessed.to_string()));
        }
        edit
    }
}

pub(crate) fn pairs_set_by(edit: &Edit) -> impl Iterator<Item = Pair> {
    edit.iter().filter_map(|(key, value)| Some(Pair { key: key.clone(), value: value.clone()? }))
}

/// Whether `edit` changes nothing but times.
pub(crate) fn sets_only_times(edit: &Edit) -> bool {
    edit.keys().all(|key| [MODIFIED_NANOS, S3_MODIFIED, ACCESSED_NANOS].contains(&key.as_str()))
}

#[cfg(test)]
mod tests {
    use proto::metadata::{MODE, TRUE};

    use super::*;

    const OWNER: Owner = Owner { uid: 1000, gid: 100 };

    pub(super) fn stored(entries: &[(&str, &str)]) -> Properties {
        Properties::from_stored(entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())), 7, 8)
    }

    #[test]
    fn time_that_an_s3_client_has_recorded_is_the_modification_time() {
        assert_eq!(stored(&[("s3cmd-attrs", "gid:0/mtime:3/uid:0")]).modified, 3_000_000_000);
    }

    #[test]
    fn entries_of_the_command_line_become_attributes() {
        let preserved =
            stored(&[(MODE, "0640"), (MODIFIED_NANOS, "-5")]).to_attributes(Kind::File, OWNER, DEFAULT_UMASK);
        assert_eq!((preserved.mode, preserved.modified, preserved.owner), (0o640, -5, OWNER));
        assert_eq!(stored(&[(EXECUTABLE, TRUE)]).to_attributes(Kind::File, OWNER, DEFAULT_UMASK).mode, 0o755);
        let malformed = stored(&[(MODE, "rw"), (UID, "4294967295")]).to_attributes(Kind::File, OWNER, DEFAULT_UMASK);
        assert_eq!((malformed.mode, malformed.modified, malformed.owner), (0o644, 7, OWNER));
        let link = stored(&[(TYPE, SYMLINK)]);
        assert_eq!([0, 1, 4096].map(|size| link.kind_of_file(size)), [Kind::File, Kind::Symlink, Kind::File]);
    }
}
