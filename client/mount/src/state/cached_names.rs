//! The names under which the kernel may have cached a node. It uses them without asking, so they can outlast the names
//! that the tree has.

use std::time::Duration;

use common::time::Instant;

use super::node::{Body, EntryName, Node};

/// The kernel counts from a later moment than the mount, and a call reaches the mount some time after its walk.
const MARGIN: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct CachedName {
    pub(crate) entry: EntryName,
    pub(crate) until: Instant,
}

impl Node {
    /// Records a reply that lets the kernel use `entry` for `valid_for`. The kernel keeps one name of a directory.
    pub(crate) fn record_cached_name(&mut self, entry: EntryName, valid_for: Duration, now: Instant) {
        let is_file = matches!(self.body, Body::File(_));
        self.cached_names.retain(|it| is_file && it.entry != entry && now < it.until);
        let until = if valid_for.is_zero() { now } else { now + valid_for + MARGIN };
        self.cached_names.reserve_exact(1);
        self.cached_names.push(CachedName { entry, until });
    }

    /// The names other than `entry` that the kernel may still use.
    pub(crate) fn other_cached_names(&self, entry: &EntryName, now: Instant) -> Vec<CachedName> {
        self.cached_names.iter().filter(|it| it.entry != *entry && now < it.until).cloned().collect()
    }

    /// Records a `rename`, after which the kernel moves its entry.
    pub(crate) fn move_cached_name(&mut self, from: &EntryName, to: &EntryName) {
        self.cached_names.iter_mut().filter(|it| it.entry == *from).for_each(|it| it.entry = to.clone());
    }

    pub(crate) fn drop_cached_name(&mut self, entry: &EntryName) {
        self.cached_names.retain(|it| it.entry != *entry);
    }
}
