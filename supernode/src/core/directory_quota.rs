//! The quotas of directories, which limit the current files below them.
//!
//! Invariant: a write needs room only for its growth. One that does not grow fits even above the limit.

use std::cmp::Reverse;

use common::ids::DirectoryId;
use proto::quota_room::Amount;

use crate::core::headroom::Unit;

/// `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) bytes: Option<u64>,
    pub(crate) files: Option<u64>,
}

impl Limits {
    pub(crate) const fn of(self, unit: Unit) -> Option<u64> {
        match unit {
            Unit::Bytes => self.bytes,
            Unit::Files => self.files,
        }
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.bytes.is_none() && self.files.is_none()
    }
}

/// A directory with its limits and its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryQuota {
    pub(crate) directory: DirectoryId,
    pub(crate) path: String,
    pub(crate) limits: Limits,
    pub(crate) used: Amount,
}

impl DirectoryQuota {
    /// `None` means no limit.
    pub(crate) fn left(&self, unit: Unit) -> Option<u64> {
        Some(self.limits.of(unit)?.saturating_sub(unit.count(self.used)))
    }

    /// Whether more than 90 % of a limit is used.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let is_near = |unit: Unit, limit: u64| u128::from(unit.count(self.used)) * 10 > u128::from(limit) * 9;
        Unit::ALL.into_iter().any(|unit| self.limits.of(unit).is_some_and(|limit| is_near(unit, limit)))
    }
}

/// Whether `path` is the path of `directory`, or lies below it.
pub(crate) fn contains(directory: &str, path: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The quotas that one write counts against.
#[derive(Default)]
pub(crate) struct Charges {
    charges: Vec<Charge>,
    /// The other parts of a multipart upload, which will belong to the same file.
    earlier_bytes: u64,
}

struct Charge {
    quota: DirectoryQuota,
    /// How many names below the directory get the content. Only hard links make it exceed 1.
    names: u64,
    /// The files that these names have before the write.
    freed: Amount,
}

/// A limit that a write would exceed.
pub(crate) struct Shortage<'a> {
    pub(crate) quota: &'a DirectoryQuota,
    pub(crate) unit: Unit,
    /// The growth of the directory.
    pub(crate) needed: u64,
    pub(crate) left: u64,
}

impl Shortage<'_> {
    pub(crate) const fn excess(&self) -> u64 {
        self.needed.saturating_sub(self.left)
    }
}

impl Charges {
    /// The charges of a name below `quotas`, at which the write replaces `freed`.
    pub(crate) fn new(quotas: Vec<DirectoryQuota>, freed: Amount) -> Self {
        Self { charges: quotas.into_iter().map(|quota| Charge { quota, names: 1, freed }).collect(), earlier_bytes: 0 }
    }

    pub(crate) fn with_earlier_bytes(self, earlier_bytes: u64) -> Self {
        Self { earlier_bytes, ..self }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.charges.is_empty()
    }

    /// Adds the charges of another name of the same file.
    pub(crate) fn merge(&mut self, other: Self) {
        for charge in other.charges {
            match self.charges.iter_mut().find(|known| known.quota.directory == charge.quota.directory) {
                Some(known) => {
                    known.names += charge.names;
                    known.freed = known.freed.plus(charge.freed);
                }
                None => self.charges.push(charge),
            }
        }
    }

    /// The size of the largest file that fits; `None` means no limit.
    pub(crate) fn size_max(&self) -> Option<u64> {
        let of_charge = |it: &Charge| Some(it.quota.left(Unit::Bytes)?.saturating_add(it.freed.bytes) / it.names);
        self.charges.iter().filter_map(of_charge).min().map(|bytes| bytes.saturating_sub(self.earlier_bytes))
    }

    /// The limit that is exceeded most if each name gets `added`. Limits on bytes come before those on files.
    pub(crate) fn find_shortage(&self, added: Amount) -> Option<Shortage<'_>> {
        let added = added.plus(Amount { bytes: self.earlier_bytes, files: 0 });
        Unit::ALL.into_iter().find_map(|unit| {
            let shortages = self.charges.iter().filter_map(|charge| charge.find_shortage(added, unit));
            shortages.min_by_key(|shortage| Reverse(shortage.excess()))
        })
    }
}

impl Charge {
    fn find_shortage(&self, added: Amount, unit: Unit) -> Option<Shortage<'_>> {
        let left = self.quota.left(unit)?;
        let needed = unit.count(added).saturating_mul(self.names).saturating_sub(unit.count(self.freed));
        (needed > left).then_some(Shortage { quota: &self.quota, unit, needed, left })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn charges(used_bytes: u64, freed_bytes: u64) -> Charges {
        let quota = DirectoryQuota {
            directory: DirectoryId::new(20),
            path: "/lab/p".to_owned(),
            limits: Limits { bytes: Some(100), files: None },
            used: Amount::file(used_bytes),
        };
        Charges::new(vec![quota], Amount::file(freed_bytes))
    }

    #[test]
    fn size_max_is_the_largest_size_without_a_shortage() {
        let mut linked = charges(60, 30);
        linked.merge(charges(60, 30));
        let rows = [
            (charges(60, 0), 40),
            (charges(60, 30), 70),
            (charges(500, 30), 30),
            (charges(60, 30).with_earlier_bytes(50), 20),
            (linked, 50),
        ];
        for (charges, size_max) in rows {
            assert_eq!(charges.size_max(), Some(size_max));
            assert!(charges.find_shortage(Amount::file(size_max)).is_none(), "{size_max}");
            assert!(charges.find_shortage(Amount::file(size_max + 1)).is_some(), "{size_max}");
        }
    }

    #[test]
    fn directory_does_not_contain_a_sibling_with_a_longer_name() {
        assert!(contains("/lab/p", "/lab/p") && contains("/lab/p", "/lab/p/x"));
        assert!(!contains("/lab/p", "/lab/p2") && !contains("/lab/p", "/lab"));
    }
}
