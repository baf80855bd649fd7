//! The rights that grants and access keys carry, and the limits on sharing.
//!
//! The limits are checked when the supernodes apply their Raft log, so changing a limit needs a new feature level.

use std::fmt;
use std::str::FromStr;

/// Buckets that one user or group may own.
pub const BUCKETS_PER_USER_MAX: u64 = 100;
/// Groups in an installation.
pub const GROUPS_MAX: u64 = 10_000;
/// Groups that one user may belong to.
pub const GROUPS_PER_USER_MAX: u64 = 256;
/// Grants in one bucket.
pub const GRANTS_PER_BUCKET_MAX: u64 = 20_000;
/// Access keys of one user, including expired keys.
pub const KEYS_PER_USER_MAX: u64 = 100;
/// Unexpired share links of one user.
pub const SHARES_PER_USER_MAX: u64 = 1000;
/// The longest path of a grant, access key or share link, in bytes.
pub const GRANT_PATH_BYTES_MAX: usize = 1024;

/// A set of rights at a path. No right implies another.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct Rights(u32);

/// The names of the rights, in the order of their bits.
const NAMES: [&str; 5] = ["list", "read", "write", "delete", "manage"];

impl Rights {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// List and search names, including those in the trash.
    pub const LIST: Self = Self(1);
    /// Download files.
    pub const READ: Self = Self(2);
    /// Create and replace files, and create directories.
    pub const WRITE: Self = Self(4);
    /// Delete files and directories, and empty the trash.
    pub const DELETE: Self = Self(8);
    /// Add and remove grants.
    pub const MANAGE: Self = Self(16);
    /// All five rights.
    pub const ALL: Self = Self(31);
    /// The rights that can be granted to everyone.
    pub const PUBLIC: Self = Self::LIST.union(Self::READ);
    /// The rights of a group's members in the buckets that the group owns.
    pub const OF_MEMBERS: Self = Self::ALL.without(Self::MANAGE);

    /// Decodes the wire form. Returns `None` if an unknown bit is set.
    pub const fn from_bits(bits: u32) -> Option<Self> {
        if Self::ALL.contains(Self(bits)) { Some(Self(bits)) } else { None }
    }

    /// Decodes the wire form, ignoring unknown bits.
    pub const fn from_known_bits(bits: u32) -> Self {
        Self(bits).intersection(Self::ALL)
    }

    /// The wire form.
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// Whether the set has no right.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set has every right of `other`.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The rights that are in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The rights that are in both sets.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The rights that are not in `other`.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Each right of the set, with its name.
    pub fn iter(self) -> impl Iterator<Item = (&'static str, Self)> {
        NAMES.into_iter().zip((0..).map(|bit| Self(1 << bit))).filter(move |(_, right)| self.contains(*right))
    }
}

/// A text that does not name a right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a right: use list, read, write, delete or manage, separated by commas")]
pub struct UnknownRight(String);

/// Parses comma-separated names in any letter case.
impl FromStr for Rights {
    type Err = UnknownRight;

    fn from_str(text: &str) -> Result<Self, UnknownRight> {
        text.split(',').map(str::trim).try_fold(Self::NONE, |rights, word| {
            let found = Self::ALL.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
            found.map(|(_, right)| rights.union(right)).ok_or_else(|| UnknownRight(word.to_owned()))
        })
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.iter().map(|(name, _)| name).collect();
        if names.is_empty() { f.write_str("none") } else { f.write_str(&names.join(",")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_nonempty_set_parses_from_its_text() {
        for rights in (1..32).map(Rights) {
            assert_eq!(rights.to_string().parse(), Ok(rights));
        }
        assert_eq!(" Read, LIST,read".parse(), Ok(Rights::LIST.union(Rights::READ)));
    }

    #[test]
    fn unknown_names_and_bits_are_refused() {
        for text in ["", "none", "read,,write", "read write", "rw"] {
            assert!(text.parse::<Rights>().is_err(), "{text}");
        }
        assert_eq!(Rights::from_bits(32), None);
    }
}
