//! POSIX access control lists, and how metadata stores them together with a mode.
//!
//! Invariant (P9): next to an ACL, [`MODE`] holds a *narrow* mode, which gives nobody more than the ACL does. A program
//! that ignores ACLs uses only that mode. Any other value means that such a program has changed the mode, and counts
//! as a `chmod`.
//!
//! Storing the mode that `stat` shows would fail open: its group bits are the mask, which the owning group would get.

use std::collections::BTreeMap;
use std::fmt;

use crate::metadata::{ACL, DEFAULT_ACL, MODE};

/// The most users and groups that one ACL may name. Both ACLs of a directory then fit into its metadata.
pub const NAMES_MAX: usize = 200;
/// The extended attribute in which Linux passes an access ACL.
pub const ACCESS_XATTR: &str = "system.posix_acl_access";
/// The extended attribute in which Linux passes a directory's default ACL.
pub const DEFAULT_XATTR: &str = "system.posix_acl_default";
/// The extended attribute in which Samba keeps a Windows ACL. The kernel lets only root set it.
pub const NT_XATTR: &str = "security.NTACL";

const XATTR_VERSION: u32 = 2;
const XATTR_ENTRY_BYTES: usize = 8;
const NO_ID: u32 = u32::MAX;
const RIGHTS: [(u32, char); 3] = [(4, 'r'), (2, 'w'), (1, 'x')];
const PERMISSION_BITS: u32 = 0o777;
const SPECIAL_BITS: u32 = 0o7000;

/// Why an ACL cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An entry is malformed, repeated or missing.
    #[error("the ACL is malformed")]
    Malformed,
    /// See [`NAMES_MAX`].
    #[error("the ACL names more than {NAMES_MAX} users and groups")]
    TooLong,
}

/// Whom an entry applies to, in the order that Linux requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Owner,
    User(u32),
    OwningGroup,
    Group(u32),
    Mask,
    Others,
}

impl Subject {
    const fn from_tag(tag: u16, id: u32) -> Option<Self> {
        Some(match tag {
            0x01 => Self::Owner,
            0x02 => Self::User(id),
            0x04 => Self::OwningGroup,
            0x08 => Self::Group(id),
            0x10 => Self::Mask,
            0x20 => Self::Others,
            _ => return None,
        })
    }

    const fn tag(self) -> u16 {
        match self {
            Self::Owner => 0x01,
            Self::User(_) => 0x02,
            Self::OwningGroup => 0x04,
            Self::Group(_) => 0x08,
            Self::Mask => 0x10,
            Self::Others => 0x20,
        }
    }

    const fn letter(self) -> char {
        match self {
            Self::Owner | Self::User(_) => 'u',
            Self::OwningGroup | Self::Group(_) => 'g',
            Self::Mask => 'm',
            Self::Others => 'o',
        }
    }

    const fn id(self) -> Option<u32> {
        if let Self::User(id) | Self::Group(id) = self { Some(id) } else { None }
    }
}

/// A valid ACL. Its text is the short form of `setfacl` with numeric ids: `u::rw-,u:1000:r--,g::---,m::r--,o::---`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl(pub(crate) BTreeMap<Subject, u32>);

impl Acl {
    /// Parses the value of [`ACCESS_XATTR`] or [`DEFAULT_XATTR`].
    pub fn from_xattr(value: &[u8]) -> Result<Self, Error> {
        let body = value.strip_prefix(&XATTR_VERSION.to_le_bytes()).ok_or(Error::Malformed)?;
        let (entries, []) = body.as_chunks::<XATTR_ENTRY_BYTES>() else { return Err(Error::Malformed) };
        Self::from_entries(entries.iter().map(|&[tag_low, tag_high, rights_low, rights_high, id @ ..]| {
            let subject = Subject::from_tag(u16::from_le_bytes([tag_low, tag_high]), u32::from_le_bytes(id))?;
            Some((subject, u16::from_le_bytes([rights_low, rights_high]).into()))
        }))
    }

    /// The value of the extended attribute.
    pub fn to_xattr(&self) -> Vec<u8> {
        let mut value = XATTR_VERSION.to_le_bytes().to_vec();
        for (subject, rights) in &self.0 {
            value.extend(subject.tag().to_le_bytes());
            value.extend((*rights as u16).to_le_bytes());
            value.extend(subject.id().unwrap_or(NO_ID).to_le_bytes());
        }
        value
    }

    /// The default ACL in the metadata of a directory; `None` if it is absent or malformed.
    pub fn stored_default(metadata: &BTreeMap<String, String>) -> Option<Self> {
        metadata.get(DEFAULT_ACL)?.parse().ok()
    }

    /// Whether the ACL says more than a mode can.
    pub fn is_extended(&self) -> bool {
        self.0.contains_key(&Subject::Mask)
    }

    /// The permission bits that `stat` shows for a file with this ACL.
    pub fn mode(&self) -> u32 {
        (self.rights(Subject::Owner) << 6) | (self.rights(self.group_class()) << 3) | self.rights(Subject::Others)
    }

    fn from_entries(entries: impl Iterator<Item = Option<(Subject, u32)>>) -> Result<Self, Error> {
        let mut all = BTreeMap::new();
        for entry in entries {
            let (subject, rights) = entry.ok_or(Error::Malformed)?;
            if rights > 0o7 || subject.id() == Some(NO_ID) || all.insert(subject, rights).is_some() {
                return Err(Error::Malformed);
            }
        }
        let names = all.keys().filter_map(|subject| subject.id()).count();
        let has_base = [Subject::Owner, Subject::OwningGroup, Subject::Others].iter().all(|it| all.contains_key(it));
        if !has_base || (names > 0 && !all.contains_key(&Subject::Mask)) {
            return Err(Error::Malformed);
        }
        if names > NAMES_MAX { Err(Error::TooLong) } else { Ok(Self(all)) }
    }

    fn rights(&self, subject: Subject) -> u32 {
        self.0.get(&subject).copied().unwrap_or(0)
    }

    /// The entry that the group bits of the mode stand for.
    fn group_class(&self) -> Subject {
        if self.is_extended() { Subject::Mask } else { Subject::OwningGroup }
    }

    /// A named user may be in the owning group or not. A member of a named group gets at least the rights of the owning
    /// group if they are in that too.
    fn narrow_mode(&self) -> u32 {
        let mask = self.rights(self.group_class());
        let mut group = self.rights(Subject::OwningGroup) & mask;
        let mut others = self.rights(Subject::Others);
        for (subject, rights) in self.0.iter().filter(|(subject, _)| subject.id().is_some()) {
            others &= rights & mask;
            if matches!(subject, Subject::User(_)) {
                group &= rights;
            }
        }
        (self.rights(Subject::Owner) << 6) | (group << 3) | others
    }

    fn with_mode(mut self, mode: u32) -> Self {
        for (subject, shift) in [(Subject::Owner, 6), (self.group_class(), 3), (Subject::Others, 0)] {
            self.0.insert(subject, (mode >> shift) & 0o7);
        }
        self
    }
}

impl std::str::FromStr for Acl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::from_entries(text.split(',').map(parse_entry))
    }
}

fn parse_entry(text: &str) -> Option<(Subject, u32)> {
    let (name, letters) = text.rsplit_once(':')?;
    let subject = match name.split_once(':')? {
        ("u", "") => Subject::Owner,
        ("u", id) => Subject::User(id.parse().ok()?),
        ("g", "") => Subject::OwningGroup,
        ("g", id) => Subject::Group(id.parse().ok()?),
        ("m", "") => Subject::Mask,
        ("o", "") => Subject::Others,
        _ => return None,
    };
    Some((subject, (0..=0o7).find(|rights| letters.chars().eq(letters_of(*rights)))?))
}

fn letters_of(rights: u32) -> [char; 3] {
    RIGHTS.map(|(bit, letter)| if rights & bit == 0 { '-' } else { letter })
}

impl fmt::Display for Acl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (subject, rights) in &self.0 {
            let separator = if *subject == Subject::Owner { "" } else { "," };
            let id = subject.id().map(|id| id.to_string()).unwrap_or_default();
            let [read, write, execute] = letters_of(*rights);
            write!(out, "{separator}{}:{id}:{read}{write}{execute}", subject.letter())?;
        }
        Ok(())
    }
}

/// A mode, and the access ACL that agrees with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    mode: u32,
    acl: Option<Acl>,
}

impl Permissions {
    /// The result of `chmod` on a file with `acl`.
    pub fn new(mode: u32, acl: Option<Acl>) -> Self {
        let acl = acl.filter(Acl::is_extended).map(|acl| acl.with_mode(mode));
        Self { mode: mode & (SPECIAL_BITS | PERMISSION_BITS), acl }
    }

    /// The result of setting `acl` on a file with `mode`, of which only setuid, setgid and the sticky bit remain.
    pub fn from_acl(acl: Acl, mode: u32) -> Self {
        Self::new((mode & SPECIAL_BITS) | acl.mode(), Some(acl))
    }

    /// The permissions of an entry that is created with `mode` in a directory with the ACL `default`.
    pub fn inherit(default: &Acl, mode: u32) -> Self {
        Self::new(mode & (SPECIAL_BITS | default.mode()), Some(default.clone()))
    }

    /// Returns `None` if `metadata` has neither a valid mode nor a valid ACL.
    pub fn from_stored(metadata: &BTreeMap<String, String>) -> Option<Self> {
        let mode = metadata.get(MODE).and_then(|text| u32::from_str_radix(text, 8).ok());
        let Some(acl) = metadata.get(ACL).and_then(|text| text.parse::<Acl>().ok()) else {
            return mode.map(|mode| Self::new(mode, None));
        };
        Some(match mode {
            Some(changed) if changed & PERMISSION_BITS != acl.narrow_mode() => Self::new(changed, Some(acl)),
            narrow => Self::from_acl(acl, narrow.unwrap_or(0)),
        })
    }

    /// The metadata entries that store the permissions.
    pub fn to_stored(&self) -> impl Iterator<Item = (String, String)> + use<> {
        let acl = self.acl.as_ref().map(|acl| (ACL.to_owned(), acl.to_string()));
        acl.into_iter().chain([(MODE.to_owned(), format!("{:04o}", self.narrow_mode()))])
    }

    /// The result of `chmod`.
    #[must_use]
    pub fn with_mode(self, mode: u32) -> Self {
        Self::new(mode, self.acl)
    }

    /// The mode that `stat` shows.
    pub const fn mode(&self) -> u32 {
        self.mode
    }

    /// The mode to use where the ACL is not enforced.
    pub fn narrow_mode(&self) -> u32 {
        self.acl.as_ref().map_or(self.mode, |acl| (self.mode & SPECIAL_BITS) | acl.narrow_mode())
    }

    /// The ACL, if it says more than the mode.
    pub const fn acl(&self) -> Option<&Acl> {
        self.acl.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARED: &str = "u::rw-,u:7:rw-,g::r--,g:8:rw-,m::rw-,o::---";

    #[test]
    fn incomplete_repeated_and_oversized_lists_are_refused() {
        for text in ["", "u::rw-,g::r--", "u::rw-,u:7:r--,g::r--,o::---", "u::rw-,u::r--,g::r--,o::---"] {
            assert_eq!(text.parse::<Acl>(), Err(Error::Malformed), "{text}");
        }
        for entry in ["u:ann:r--", "u:4294967295:r--", "u:9:r", "u:9:wr-", "m:9:r--", ""] {
            assert_eq!(format!("{SHARED},{entry}").parse::<Acl>(), Err(Error::Malformed), "{entry}");
        }
        let with_names = |count| (0..count).fold("u::rwx,g::rwx,m::rwx,o::rwx".to_owned(), add_long_name);
        assert_eq!(with_names(NAMES_MAX + 1).parse::<Acl>(), Err(Error::TooLong));
        let longest = with_names(NAMES_MAX).parse::<Acl>().unwrap().to_string();
        assert!(2 * longest.len() + 1024 < crate::metadata::BYTES_MAX);
    }

    fn add_long_name(text: String, number: usize) -> String {
        format!("{text},u:{}:rwx", 4_000_000_000 + number)
    }

    #[test]
    fn narrow_mode_gives_nobody_more_than_the_acl() {
        for bits in 0..1 << 15 {
            let [user, owning, group, mask, others] = [0, 3, 6, 9, 12].map(|shift| (bits >> shift) & 0o7);
            let acl = Acl(BTreeMap::from([
                (Subject::Owner, 0o6),
                (Subject::User(7), user),
                (Subject::OwningGroup, owning),
                (Subject::Group(8), group),
                (Subject::Mask, mask),
                (Subject::Others, others),
            ]));
            let narrow = acl.narrow_mode();
            let inside_owning_group = [user & mask, owning & mask];
            let outside = [user & mask, group & mask, others];
            assert!(inside_owning_group.iter().all(|granted| (narrow >> 3) & 0o7 & !granted == 0), "{acl}");
            assert!(outside.iter().all(|granted| narrow & 0o7 & !granted == 0), "{acl}");
        }
    }

    #[test]
    fn mode_of_an_older_client_counts_as_chmod() {
        let permissions = Permissions::from_acl(SHARED.parse().unwrap(), 0o2000);
        let mut stored: BTreeMap<String, String> = permissions.to_stored().collect();
        assert_eq!((permissions.mode(), stored[MODE].as_str()), (0o2660, "2640"));
        assert_eq!(Permissions::from_stored(&stored), Some(permissions));
        stored.insert(MODE.to_owned(), "0700".to_owned());
        let changed = Permissions::from_stored(&stored).unwrap();
        assert_eq!(changed.acl().unwrap().to_string(), "u::rwx,u:7:rw-,g::r--,g:8:rw-,m::---,o::---");
    }
}
