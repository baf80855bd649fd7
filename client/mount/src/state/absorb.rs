//! Updates the tree from the replies of the supernodes.
//!
//! Invariant (P3): a program that has a file open never sees bytes of two unrelated versions, unless it takes a lock.
//! The kernel keeps one set of pages per node. If another client changes a file that is open here, the old node
//! therefore keeps its version, and the name gets a new node with the same inode number. The old node follows the
//! writes and truncations of other mounts only when its own attributes are read, as `tail -f` does.
//!
//! A reply may be older than a change of this mount. Local state wins in that case.

use std::num::NonZeroU64;

use common::path::RemotePath;
use common::time::Instant;
use proto::mounts::v1 as wire;
use proto::names::v1::EntryKind;

use super::file::StoredVersion;
use super::node::{Body, EntryName, Link, Node, NodeId};
use super::tree::Tree;
use crate::attributes::{Kind, Properties};
use crate::data::base::Base;
use crate::error::Result;
use crate::options::is_in_snapshot;

/// When a request was sent.
#[derive(Clone, Copy)]
pub(crate) struct Asked {
    tick: u64,
    fresh_until: Instant,
}

/// A file or directory as the supernodes describe it.
pub(crate) struct Found {
    pub(crate) name: String,
    pub(crate) number: u64,
    stable_number: Option<NonZeroU64>,
    kind: Kind,
    is_in_snapshot: bool,
    other_names: u32,
    properties: Properties,
    base: Base,
}

impl From<wire::Node> for Found {
    fn from(node: wire::Node) -> Self {
        let entry = node.entry.unwrap_or_default();
        let inode = node.inode.unwrap_or_default();
        let is_file = entry.kind() == EntryKind::File;
        let base = Base::of_entry(&entry, inode);
        let written = proto::mounts::nanos(entry.modified_wall_millis);
        let mut properties = Properties::from_stored(entry.metadata, written, inode.changed_nanos);
        if !is_file {
            properties.modified = inode.modified_nanos;
        }
        Self {
            name: entry.path.rsplit('/').next().unwrap_or_default().to_owned(),
            number: inode.number,
            stable_number: NonZeroU64::new(node.stable_number),
            kind: if is_file { properties.kind_of_file(entry.size) } else { Kind::Directory },
            is_in_snapshot: is_in_snapshot(&entry.path),
            other_names: node.other_names,
            properties,
            base,
        }
    }
}

impl Found {
    pub(crate) fn into_node(self, fresh_until: Instant) -> Node {
        let mut node = Node::new(self.number, self.kind, self.properties, fresh_until);
        node.is_in_snapshot = self.is_in_snapshot;
        node.stable_number = self.stable_number;
        node.set_other_names(self.other_names);
        if let Ok(file) = node.file() {
            file.reset(self.base);
            file.stored = StoredVersion::Kept;
        }
        node
    }
}

impl Node {
    /// Whether this node may continue as `found`.
    fn can_follow(&self, found: &Found) -> bool {
        let is_same_kind = self.kind == found.kind && self.link != Link::Removed;
        let Body::File(file) = &self.body else { return is_same_kind };
        let old = &file.content().base;
        let new = &found.base;
        let has_grown = old.is_prefix_of(new.lineage, new.size) && file.overwriters == 0;
        let follows_lock = file.lock_number.is_some() && !file.is_pinned;
        let may_change = self.kind == Kind::File && (file.users == 0 || follows_lock || has_grown);
        // Appends belong at the end of any version.
        is_same_kind
            && (new.digest == old.digest
                || file.content().has_only_appends()
                || (may_change && !file.has_unpublished_changes()))
    }

    /// Whether the readers of this node may continue with `found`, although bytes that they know may have changed. A
    /// program that may overwrite bytes keeps its version, so that its conflicts are detected.
    fn can_follow_edit(&self, found: &Found) -> bool {
        let Body::File(file) = &self.body else { return false };
        let is_only_read = file.overwriters == 0 && !file.is_pinned && !file.has_unpublished_changes();
        let is_same_file = (self.number, self.kind, found.kind) == (found.number, Kind::File, Kind::File);
        is_same_file && is_only_read && found.base.is_edit_of(&file.content().base)
    }

    /// Takes over the content and the attributes of `found`, except where this mount has changed them.
    fn follow(&mut self, found: Found, asked: Asked) {
        self.fresh_until = asked.fresh_until;
        self.is_refreshed_ahead = false;
        self.set_other_names(found.other_names);
        if !self.needs_saving() {
            self.properties = found.properties;
        } else {
            self.properties.follow_entries(found.properties);
        }
        if let Ok(file) = self.file() {
            file.follow(found.base);
        }
    }

    /// Whether the node has a local change or a later reply that the reply to `asked` may lack.
    fn is_ahead_of(&self, asked: Asked) -> bool {
        self.is_newer_than(asked.tick) || self.fresh_until > asked.fresh_until
    }
}

impl Tree {
    pub(crate) fn begin_request(&self, now: Instant) -> Asked {
        Asked { tick: self.tick(), fresh_until: now + self.ttl }
    }

    /// Whether a reply about the entries of `directory` is too old to be merged with local changes.
    pub(crate) fn is_outdated(&mut self, directory: NodeId, asked: Asked) -> Result<bool> {
        Ok(self.forgotten_at.max(self.directory(directory)?.forgotten_at) > asked.tick)
    }

    /// Records that the supernodes have `found` at `name`, and returns the node that the name now has.
    pub(crate) fn absorb(
        &mut self,
        parent: NodeId,
        name: &str,
        found: Option<Found>,
        asked: Asked,
    ) -> Result<Option<NodeId>> {
        let local = self.child(parent, name)?;
        if self.trusts_entry(parent, name, local)
            && (local.is_some() || self.directory(parent)?.removed.contains_key(name))
        {
            return Ok(local);
        }
        let delegation = if self.is_outdated(parent, asked)? { None } else { self.delegation_of(parent) };
        let number = found.as_ref().map(|found| found.number);
        // Another delegation covers the node, so only its name was in doubt.
        if let Some(id) = local.filter(|id| self.policy(*id).trusts_cache())
            && Some(self.node(id)?.number) == number
        {
            if let Some(delegation) = delegation {
                self.confirm_name(id, &EntryName::new(parent, name));
                self.cover(id, delegation);
                self.cover_fully_if_possible(id);
            }
            return Ok(local);
        }
        let digest = found.as_ref().map(|found| found.base.digest.clone());
        let Some(id) = self.merge(parent, name, found, asked)? else { return Ok(None) };
        let node = self.node(id)?;
        let has_content = node.file().ok().is_none_or(|file| Some(&file.content().base.digest) == digest.as_ref());
        let has_followed = node.fresh_until == asked.fresh_until && !node.is_newer_than(asked.tick) && has_content;
        let Some(delegation) = delegation else { return Ok(Some(id)) };
        if has_followed && node.name_count() == 1 {
            self.cover(id, delegation);
        } else if node.links.is_some() && Some(node.number) == number {
            self.absorb_link(id, &EntryName::new(parent, name), has_followed, asked)?;
        }
        Ok(Some(id))
    }

    /// Records that a covered directory has reported a node with links as `entry`.
    fn absorb_link(&mut self, id: NodeId, entry: &EntryName, has_followed: bool, asked: Asked) -> Result<()> {
        self.confirm_name(id, entry);
        let ttl = self.ttl;
        // `open` checks only the first name, so that must remain the one that the kernel may use without a lookup.
        let mut cached = self.node(id)?.cached_names.iter().filter(|it| it.entry != *entry);
        let has_cached_name = cached.any(|it| it.until.is_some_and(|until| until + ttl > asked.fresh_until));
        if has_followed && !has_cached_name && self.evicted_change_at <= asked.tick {
            self.cover_by_name(id, entry);
        }
        self.cover_fully_if_possible(id);
        Ok(())
    }

    /// Like [`Tree::absorb`], for a name that the cache cannot decide.
    fn merge(&mut self, parent: NodeId, name: &str, found: Option<Found>, asked: Asked) -> Result<Option<NodeId>> {
        let local = self.child(parent, name)?;
        // Replies overtake each other, and an earlier one must not bring back an earlier version.
        if local.and_then(|id| self.nodes.get(&id)).is_some_and(|node| node.is_ahead_of(asked)) {
            return Ok(local);
        }
        let Some(found) = found else {
            self.drop_name(parent, name);
            return Ok(None);
        };
        let Some(&id) = self.numbers.get(&found.number) else {
            return self.insert(found.into_node(asked.fresh_until), parent, name).map(Some);
        };
        let node = self.node(id)?;
        let is_same_file = node.kind == found.kind && node.kind != Kind::Directory && node.link != Link::Removed;
        let was_renamed = node.renamed_at > asked.tick && found.other_names == 0;
        if node.is_newer_than(asked.tick) && (was_renamed || !is_same_file) {
            return Ok(local);
        }
        let entry = EntryName::new(parent, name);
        let has_links = found.other_names > 0 || node.links.is_some();
        let is_ahead = node.is_ahead_of(asked);
        let can_follow = node.can_follow(&found);
        let only_parent = (node.link == Link::Linked && node.name_count() == 1).then_some(node.parent);
        // The reply is older than the delegation under which the node has another name.
        if !self.is_leased() && only_parent.is_some_and(|it| self.common_policy(it, [id]).trusts_cache()) {
            self.drop_name(parent, name);
            return Ok(None);
        }
        if is_same_file && has_links && (is_ahead || self.policy(id).trusts_cache()) {
            // The node is current, and lacks only this name.
            let node = self.node(id)?;
            if node.links.as_ref().is_none_or(|links| links.queued_round.is_none() && !is_ahead) {
                node.set_other_names(found.other_names);
            }
            self.add_name(id, &entry)?;
        } else if is_same_file && is_ahead {
            self.absorb_only_name(id, &entry)?;
        } else if can_follow {
            if found.other_names > 0 {
                self.add_name(id, &entry)?
            } else {
                self.absorb_only_name(id, &entry)?
            }
            self.node(id)?.follow(found, asked);
        } else {
            return self.replace_node(id, found.into_node(asked.fresh_until), &entry).map(Some);
        }
        Ok(Some(id))
    }

    /// Records that the node has no name but `entry`. The kernel may still know it under another one.
    fn absorb_only_name(&mut self, id: NodeId, entry: &EntryName) -> Result<()> {
        let node = self.node(id)?;
        if !node.is_first_name(entry.parent, &entry.name) {
            node.former_name = Some(node.entry_name().into());
        } else if node.further_names().is_empty() {
            return Ok(());
        }
        node.file().map(|file| file.is_stale_in_kernel = true).ok();
        if node.link == Link::Linked {
            // The reply may be older than the listing of that directory.
            let former = node.entry_name();
            self.forget_entry(former.parent, &former.name);
        }
        self.link(id, entry.parent, &entry.name)
    }

    /// Inserts `new` at `entry`. It takes over the hard links of `old`, which a running listing may need.
    fn replace_node(&mut self, old: NodeId, new: Node, entry: &EntryName) -> Result<NodeId> {
        let node = self.node(old)?;
        let mut names = Vec::new();
        if new.name_count() > 1 && node.link == Link::Linked {
            names = node.further_names();
            names.push(node.entry_name());
        }
        self.disown(old);
        let id = self.insert(new, entry.parent, &entry.name)?;
        names.iter().try_for_each(|name| self.add_name(id, name)).map(|()| id)
    }

    /// Records the reply to a lookup of the open file `id` by its number.
    pub(crate) fn absorb_by_number(&mut self, id: NodeId, reply: wire::LookupReply, asked: Asked) -> Result<()> {
        let is_covered = self.policy(id).trusts_cache();
        let node = self.node(id)?;
        if is_covered || node.link == Link::Removed || node.is_ahead_of(asked) {
            return Ok(());
        }
        let path = reply.node.as_ref().and_then(|node| node.entry.as_ref()?.path.parse::<RemotePath>().ok());
        let found = reply.node.map(Found::from);
        let entry = node.entry_name();
        let is_edit = found.as_ref().is_some_and(|found| node.can_follow_edit(found));
        if node.link == Link::Linked {
            if reply.place.as_ref() == Some(&node.place) && is_edit {
                found.into_iter().for_each(|found| node.follow(found, asked));
                return Ok(());
            }
            if reply.place.as_ref() == Some(&node.place) {
                return self.absorb(entry.parent, &entry.name, found, asked).map(drop);
            }
            node.former_name = Some(entry.clone().into());
            self.drop_name(entry.parent, &entry.name);
        }
        let node = self.node(id)?;
        if let Some(place) = reply.place.filter(|_| node.link == Link::Detached) {
            node.place = place;
            node.moved_into = path.and_then(|path| path.parent()).map(Box::new);
        }
        node.fresh_until = asked.fresh_until;
        match found {
            Some(found) if is_edit || node.can_follow(&found) => node.follow(found, asked),
            Some(_) => self.disown(id),
            None => {}
        }
        Ok(())
    }

    /// Updates the node itself, even if it is open: for a directory, or for a file that has just been locked. Returns
    /// whether the node is at least as recent as the reply.
    pub(crate) fn absorb_in_place(&mut self, id: NodeId, found: Found, asked: Asked) -> Result<bool> {
        if self.policy(id).trusts_cache() {
            return Ok(true);
        }
        let node = self.node(id)?;
        let follows = (node.number, node.kind) == (found.number, found.kind) && !node.is_newer_than(asked.tick);
        if follows {
            node.follow(found, asked);
        }
        Ok(follows)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::attributes::Owner;
    use crate::state::policy::Policy;

    const ROOT: NodeId = NodeId::ROOT;
    const NOW: Instant = Instant::new(Duration::ZERO);

    fn tree() -> Tree {
        let root = Node::new(2, Kind::Directory, Properties::default(), NOW);
        Tree::new(root, "/b".parse().unwrap(), Owner { uid: 0, gid: 0 }, 0, None, Duration::from_secs(1))
    }

    /// A version of the file with the inode number 9.
    fn version(id: u8, size: u64, lineage: u64) -> Option<Found> {
        let base = Base::new(id.into(), vec![id].into(), size, wire::Inode { lineage, ..Default::default() });
        let properties = Properties::default();
        Some(Found {
            name: String::new(),
            number: 9,
            stable_number: None,
            kind: Kind::File,
            is_in_snapshot: false,
            other_names: 0,
            properties,
            base,
        })
    }

    fn absorb(tree: &mut Tree, name: &str, found: Option<Found>) -> Option<NodeId> {
        tree.absorb(ROOT, name, found, tree.begin_request(NOW)).unwrap()
    }

    #[test]
    fn open_file_follows_appends_and_otherwise_keeps_its_version() {
        let mut tree = tree();
        let first = absorb(&mut tree, "f", version(1, 10, 0)).unwrap();
        assert_eq!(absorb(&mut tree, "f", version(2, 5, 0)), Some(first), "a closed file keeps its node");
        tree.file(first).unwrap().users = 1;
        assert_eq!(absorb(&mut tree, "f", version(3, 8, 2)), Some(first));
        let second = absorb(&mut tree, "f", version(4, 20, 0)).unwrap();
        let seen = [first, second].map(|id| tree.attributes(id, NOW).map(|it| (it.number, it.size)).unwrap());
        assert_eq!(seen, [(9, 8), (9, 20)]);
    }

    #[test]
    fn lost_file_shows_another_size_and_time_until_it_is_readable_or_emptied() {
        let found = |is_lost: bool| {
            let mut entry = proto::names::v1::Entry { size: 10, modified_wall_millis: 5, ..Default::default() };
            entry.set_kind(EntryKind::File);
            entry.metadata.extend(is_lost.then(|| (proto::metadata::LOST.to_owned(), "missing".to_owned())));
            let inode = wire::Inode { number: 9, ..Default::default() };
            Some(Found::from(wire::Node { entry: Some(entry), inode: Some(inode), ..Default::default() }))
        };
        let mut tree = tree();
        let id = absorb(&mut tree, "f", found(false)).unwrap();
        let shown = |tree: &mut Tree| tree.attributes(id, NOW).map(|it| (it.size, it.modified)).unwrap();
        for (is_lost, expected) in [(true, (11, 0)), (false, (10, 5_000_000)), (true, (11, 0))] {
            assert_eq!(absorb(&mut tree, "f", found(is_lost)), Some(id));
            assert_eq!(shown(&mut tree), expected);
            assert_eq!(tree.node(id).unwrap().properties.modified, 5_000_000, "the time that a write would store");
        }
        tree.file(id).unwrap().truncate(0);
        assert_eq!(shown(&mut tree), (0, 5_000_000));
    }

    #[test]
    fn exclusive_tree_follows_a_rename_whose_reply_was_lost() {
        let mut tree = tree();
        tree.lease = Some(Policy::WriteBack);
        let id = absorb(&mut tree, "old", version(1, 10, 0)).unwrap();
        assert_eq!(absorb(&mut tree, "old", None), Some(id));
        tree.forget_entry(ROOT, "old");
        assert_eq!([absorb(&mut tree, "old", None), absorb(&mut tree, "new", version(1, 10, 0))], [None, Some(id)]);
    }

    fn delegate(tree: &mut Tree, root: NodeId, id: u64, policy: Policy) {
        let new = wire::Delegation { id, kind: wire::DelegationKind::from(policy).into() };
        let new = tree.delegations.insert(new, root, Default::default());
        tree.cover(root, new);
    }

    fn directory() -> Option<Found> {
        version(0, 0, 0).map(|it| Found { number: 3, kind: Kind::Directory, ..it })
    }

    #[test]
    fn delegation_covers_only_entries_that_were_asked_for_after_its_grant() {
        let mut tree = tree();
        let file = absorb(&mut tree, "f", version(1, 10, 0)).unwrap();
        for id in [1, 2] {
            let before = tree.begin_request(NOW);
            tree.directory(ROOT).unwrap().is_complete = true;
            delegate(&mut tree, ROOT, id, Policy::WriteThrough);
            assert!(!tree.directory(ROOT).unwrap().is_complete);
            tree.absorb(ROOT, "f", version(1, 10, 0), before).unwrap();
            assert_eq!(tree.policy(file), Policy::Shared);
            absorb(&mut tree, "f", version(2, 20, 0));
            assert_eq!(tree.policy(file), Policy::WriteThrough);
            tree.delegations.give_up_all();
        }
        assert_eq!(absorb(&mut tree, "f", None), None);
    }

    #[test]
    fn name_of_a_delegated_directory_is_trusted_only_once_its_parent_has_reported_it() {
        let mut tree = tree();
        let inner = absorb(&mut tree, "old", directory()).unwrap();
        delegate(&mut tree, inner, 1, Policy::WriteBack);
        let file = tree.absorb(inner, "f", version(1, 10, 0), tree.begin_request(NOW)).unwrap().unwrap();
        delegate(&mut tree, ROOT, 2, Policy::WriteBack);
        assert_eq!(absorb(&mut tree, "old", None), None);
        assert_eq!(absorb(&mut tree, "new", directory()), Some(inner));
        assert_eq!(tree.common_policy(ROOT, [inner, file]), Policy::WriteBack);
    }

    #[test]
    fn late_reply_about_another_directory_takes_no_name_from_a_delegated_one() {
        let mut tree = tree();
        let inner = absorb(&mut tree, "d", directory()).unwrap();
        let before = tree.begin_request(NOW);
        delegate(&mut tree, inner, 1, Policy::WriteThrough);
        let file = tree.absorb(inner, "f", version(1, 10, 0), tree.begin_request(NOW)).unwrap();
        assert_eq!(tree.absorb(ROOT, "f", version(1, 10, 0), before), Ok(None));
        assert_eq!(tree.child(inner, "f"), Ok(file));
    }

    #[test]
    fn file_with_a_write_in_flight_is_found_under_other_names() {
        for other_names in [0, 1] {
            let mut tree = tree();
            let id = absorb(&mut tree, "a", version(2, 20, 0)).unwrap();
            tree.node(id).unwrap().changes_in_flight = 1;
            assert_eq!(absorb(&mut tree, "b", version(1, 10, 0).map(|it| Found { other_names, ..it })), Some(id));
            assert_eq!(tree.attributes(id, NOW).map(|it| (it.size, it.links)), Ok((20, other_names + 1)));
            assert_eq!(tree.child(ROOT, "a").unwrap().is_some(), other_names > 0);
            tree.release(id, 0);
            assert_eq!(tree.len(), 1);
        }
    }

    /// A write-back delegation on the root, with the file 9 under `names`. It has two names in all.
    fn linked_tree(names: &[&str]) -> (Tree, NodeId) {
        let mut tree = tree();
        delegate(&mut tree, ROOT, 1, Policy::WriteBack);
        let ids: Vec<_> = names.iter().map(|name| absorb(&mut tree, name, linked()).unwrap()).collect();
        (tree, ids[0])
    }

    fn linked() -> Option<Found> {
        version(1, 10, 0).map(|it| Found { other_names: 1, ..it })
    }

    #[test]
    fn linked_file_joins_the_queue_only_if_the_delegation_has_all_its_names() {
        let (mut tree, id) = linked_tree(&["a"]);
        assert_eq!(tree.common_policy(ROOT, [id]), Policy::WriteThrough);
        absorb(&mut tree, "b", linked());
        assert_eq!(tree.common_policy(ROOT, [id]), Policy::WriteBack);
        tree.cover_partly(id);
        assert_eq!(tree.policy(id), Policy::WriteThrough);
    }

    #[test]
    fn name_from_before_the_grant_does_not_count_as_one_of_all_names() {
        let mut tree = tree();
        let id = absorb(&mut tree, "removed", linked()).unwrap();
        delegate(&mut tree, ROOT, 1, Policy::WriteBack);
        absorb(&mut tree, "a", linked());
        assert_eq!(["removed", "a"].map(|name| tree.trusts_entry(ROOT, name, Some(id))), [false, true]);
        assert_eq!(absorb(&mut tree, "removed", None), None);
        assert_eq!(tree.policy(id), Policy::WriteThrough);
    }

    #[test]
    fn further_name_is_trusted_only_under_the_delegation_that_has_reported_it() {
        let mut tree = tree();
        let inner = absorb(&mut tree, "d", directory()).unwrap();
        delegate(&mut tree, inner, 1, Policy::WriteThrough);
        let id = tree.absorb(inner, "a", linked(), tree.begin_request(NOW)).unwrap();
        absorb(&mut tree, "b", linked());
        delegate(&mut tree, ROOT, 2, Policy::WriteThrough);
        assert!(!tree.trusts_entry(ROOT, "b", id));
        absorb(&mut tree, "b", linked());
        assert!(tree.trusts_entry(ROOT, "b", id));
        tree.uncover(inner);
        assert!(!tree.trusts_entry(ROOT, "b", id));
    }

    #[test]
    fn reply_from_before_a_change_through_another_name_covers_nothing() {
        let (mut tree, id) = linked_tree(&["a"]);
        let inner = absorb(&mut tree, "d", directory()).unwrap();
        let before = tree.begin_request(NOW);
        tree.mark_changed(id);
        tree.release(id, 0);
        let found = tree.absorb(inner, "b", linked(), before).unwrap().unwrap();
        assert_eq!(tree.policy(found), Policy::Shared);
    }

    #[test]
    fn overtaken_reply_is_ignored() {
        let mut tree = tree();
        let later = tree.begin_request(NOW + Duration::from_millis(1));
        let id = tree.absorb(ROOT, "f", version(2, 20, 0), later).unwrap().unwrap();
        assert_eq!(absorb(&mut tree, "f", version(1, 10, 0)), Some(id));
        assert_eq!(tree.attributes(id, NOW).unwrap().size, 20);
    }

    #[test]
    fn reply_from_before_a_local_rename_is_ignored() {
        let mut tree = tree();
        let id = absorb(&mut tree, "old", version(1, 10, 0)).unwrap();
        let asked = tree.begin_request(NOW);
        tree.rename(id, &EntryName::new(ROOT, "old"), &EntryName::new(ROOT, "new")).unwrap();
        assert_eq!(tree.absorb(ROOT, "old", version(1, 10, 0), asked), Ok(None));
        assert_eq!(tree.absorb(ROOT, "new", None, asked), Ok(Some(id)));
        tree.release(id, 0);
        assert_eq!((tree.len(), tree.is_outdated(ROOT, asked)), (1, Ok(true)));
    }
}
