//! The names under which the kernel may have cached a node. It uses them without asking, so they can outlast the names
//! that the tree has.

use std::time::Duration;

use common::time::Instant;

use super::node::{Body, CachedName, EntryName, Node};

impl CachedName {
    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

impl Node {
    /// Records a reply that lets the kernel use `entry` for `valid_for`. The kernel keeps one name of a directory.
    pub(crate) fn record_cached_name(&mut self, entry: EntryName, valid_for: Duration, now: Instant) {
        let is_file = matches!(self.body, Body::File(_));
        self.cached_names.retain(|it| is_file && it.entry != entry && it.is_valid(now));
        let until = (!valid_for.is_zero()).then(|| now + valid_for);
        self.cached_names.reserve_exact(1);
        self.cached_names.push(CachedName { entry, until });
    }

    /// Records a `rename`, after which the kernel moves its entry.
    pub(crate) fn move_cached_name(&mut self, from: &EntryName, to: &EntryName) {
        self.cached_names.iter_mut().filter(|it| it.entry == *from).for_each(|it| it.entry = to.clone());
    }

    pub(crate) fn drop_cached_name(&mut self, entry: &EntryName) {
        self.cached_names.retain(|it| it.entry != *entry);
    }
}
