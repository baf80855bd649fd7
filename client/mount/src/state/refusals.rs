//! The files whose content was refused. They outlast their nodes. `publish/incomplete.rs` has the rules.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::time::Instant;

use crate::error::Error;

/// The bound of each table (P10).
const FILES_MAX: usize = 10_000;

/// By inode number.
#[derive(Default)]
pub(crate) struct IncompleteFiles {
    pub(crate) refusals: BTreeMap<u64, Refusal>,
    /// The files that cannot be copied until a time.
    pub(crate) unmoved: BTreeMap<u64, Instant>,
}

pub(crate) struct Refusal {
    /// The stored version, which lacks the refused content.
    pub(crate) digest: Bytes,
    /// That version is empty, or the beginning of the refused content. Otherwise it is an earlier save.
    pub(crate) is_fragment: bool,
    pub(crate) error: Error,
}

pub(crate) fn insert_bounded<T>(table: &mut BTreeMap<u64, T>, number: u64, value: T) {
    if table.len() >= FILES_MAX {
        table.pop_first();
    }
    table.insert(number, value);
}
