//! The room that one limit leaves to a writer, with only the figures that she may know (P9).

use std::fmt;

use common::error::Kind;
use proto::error::ErrorCode;
use proto::mounts::v1::QuotaRoom;
use proto::quota_room::{Amount, directory_hint};

use crate::core::refusal::Refusal;

/// The amount that a limit bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    Files,
}

impl Unit {
    pub(crate) const ALL: [Self; 2] = [Self::Bytes, Self::Files];

    pub(crate) const fn count(self, amount: Amount) -> u64 {
        match self {
            Self::Bytes => amount.bytes,
            Self::Files => amount.files,
        }
    }
}

/// The holder of a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The directory at this path.
    Directory(String),
    /// A directory that the writer may not list, above another name of the written file.
    OtherLink,
    /// The bucket of this name.
    Bucket(String),
    /// The bucket's owner, with all of their buckets.
    Owner,
    /// The user of this name, who is to become a bucket's owner.
    User(String),
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "directory {path}"),
            Self::OtherLink => f.write_str("a directory that has a hard link of the file"),
            Self::Bucket(name) => write!(f, "bucket {name}"),
            Self::Owner => f.write_str("the bucket's owner"),
            Self::User(name) => write!(f, "user {name}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Headroom {
    pub(crate) holder: Holder,
    pub(crate) unit: Unit,
    pub(crate) left: u64,
    /// `None` if the writer may not list all that the limit counts. With `left`, it would reveal that usage.
    pub(crate) limit: Option<u64>,
}

impl Headroom {
    /// The result has no `directory`, `depth` or `counts_versions` yet.
    pub(crate) fn to_wire(&self) -> QuotaRoom {
        let Self { holder, unit, left, limit } = self;
        let counts_files = *unit == Unit::Files;
        QuotaRoom { holder: holder.to_string(), counts_files, left: *left, limit: *limit, ..QuotaRoom::default() }
    }

    /// Says that `needed` more do not fit.
    pub(crate) fn describe(&self, needed: u64) -> String {
        self.to_wire().describe(needed)
    }

    /// The refusal of `needed` more, without a breakdown of the usage.
    pub(crate) fn refuse(&self, needed: u64) -> Refusal {
        let hint = match &self.holder {
            Holder::Directory(path) => directory_hint(path),
            Holder::OtherLink => "replace the file instead of changing it in place".to_owned(),
            Holder::Bucket(_) | Holder::Owner => "delete files, or ask an administrator for a larger quota".to_owned(),
            Holder::User(name) => format!("raise it with `dbfs user set {name} --quota SIZE`, or empty the trash"),
        };
        Refusal::new(Kind::Full, ErrorCode::Quota, self.describe(needed)).hint(hint)
    }
}

/// The refusal for the holder of a link. It is the same for every limit.
pub(crate) fn refuse_link() -> Refusal {
    Refusal::new(Kind::Full, ErrorCode::Quota, "the file does not fit")
        .hint("ask the person who gave you the link to make room")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The owner of a bucket may be a group, whose members cannot set quotas.
    #[test]
    fn hint_of_a_directory_names_those_who_can_raise_its_quota() {
        let holder = Holder::Directory("/lab/p".to_owned());
        let refusal = Headroom { holder, unit: Unit::Bytes, left: 0, limit: None }.refuse(1);
        assert!(refusal.hint_text().contains("a manager of its parent"), "{refusal:?}");
    }
}
