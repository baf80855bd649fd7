//! The nodes that the mount has in memory, and their names.
//!
//! Invariant: a node is `Linked` if and only if its parent lists it. A node stays in memory while it has references or
//! children, so queued changes and unpublished data are never evicted.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::num::NonZeroU64;
use std::time::Duration;

use common::path::RemotePath;
use common::time::Instant;
use proto::mounts::v1 as wire;

use super::delegations::Delegations;
use super::file::File;
use super::node::{Body, Directory, EntryName, Link, Location, Node, NodeId};
use super::policy::Policy;
use crate::attributes::{Attributes, Kind, Owner, OwnerOverride};
use crate::error::{Errno, Error, Result};

/// The supernodes' limit on the components of a path.
pub(crate) const DEPTH_MAX: usize = 255;
/// How long the kernel keeps the entries below a lease. It bounds how long a failed mount seems to work.
pub(crate) const LEASED_TTL: Duration = Duration::from_secs(60);
const DIRECTORY_BYTES: u64 = 4096;
const UNKNOWN_NODE: Error = Error::new(Errno::STALE, "the mount no longer has this inode");

pub(crate) struct Tree {
    pub(super) nodes: HashMap<NodeId, Node>,
    /// The newest node of each inode number.
    pub(super) numbers: HashMap<u64, NodeId>,
    /// The total length of `Links::further`.
    pub(super) further_names: usize,
    /// How long a reply about a shared directory stays fresh.
    pub(super) ttl: Duration,
    /// The policy of all nodes, if the mount is exclusive.
    pub(super) lease: Option<Policy>,
    pub(crate) delegations: Delegations,
    /// The files with a stalled edit. See `stalled.rs`.
    pub(crate) stalled: BTreeSet<NodeId>,
    /// The names that `publish/withdrawal.rs` is removing.
    pub(crate) withdrawals: HashSet<EntryName>,
    root_path: RemotePath,
    /// The mount shows nothing but one snapshot, so its numbers need not differ from those of the live files.
    is_one_snapshot: bool,
    owner: Owner,
    pub(crate) owner_override: OwnerOverride,
    umask: u32,
    /// Orders local changes and requests.
    tick: u64,
    /// Like `Directory::forgotten_at`, for hard-linked files in a trusted cache. Any directory may list those.
    pub(super) forgotten_at: u64,
    /// The tick of the last change of any node that was evicted. An older reply may lack it under another name.
    pub(super) evicted_change_at: u64,
    /// The last id that differs from its node's inode number. Such ids lie above all inode numbers.
    last_alias: u64,
}

impl Tree {
    pub(crate) fn new(
        root: Node,
        root_path: RemotePath,
        owner: Owner,
        umask: u32,
        lease: Option<Policy>,
        ttl: Duration,
    ) -> Self {
        let is_one_snapshot = root.is_in_snapshot;
        let nodes = HashMap::from([(NodeId::ROOT, Node { references: 1, link: Link::Linked, ..root })]);
        Self {
            nodes,
            numbers: HashMap::new(),
            further_names: 0,
            ttl,
            lease,
            delegations: Delegations::default(),
            stalled: BTreeSet::new(),
            withdrawals: HashSet::new(),
            root_path,
            is_one_snapshot,
            owner,
            owner_override: OwnerOverride::default(),
            umask,
            tick: 0,
            forgotten_at: 0,
            evicted_change_at: 0,
            last_alias: 1 << 63,
        }
    }

    /// Counts a node once for each of its names.
    pub(crate) fn len(&self) -> usize {
        self.nodes.len() + self.further_names
    }

    /// The number of components in the path of the mounted directory.
    pub(super) fn root_depth(&self) -> usize {
        self.root_path.components().count()
    }

    pub(crate) const fn tick(&self) -> u64 {
        self.tick
    }

    pub(super) const fn next_tick(&mut self) -> u64 {
        self.tick += 1;
        self.tick
    }

    pub(crate) fn node(&mut self, id: NodeId) -> Result<&mut Node> {
        self.nodes.get_mut(&id).ok_or(UNKNOWN_NODE)
    }

    /// The entries of the directory `id` that are in memory, in order of name.
    pub(crate) fn children(&self, id: NodeId) -> impl Iterator<Item = (&String, &Node)> {
        let children = match self.nodes.get(&id) {
            Some(Node { body: Body::Directory(directory), .. }) => Some(&directory.children),
            _ => None,
        };
        children.into_iter().flatten().filter_map(|(name, id)| Some((name, self.nodes.get(id)?)))
    }

    pub(crate) fn file(&mut self, id: NodeId) -> Result<&mut File> {
        self.node(id)?.file()
    }

    pub(crate) fn directory(&mut self, id: NodeId) -> Result<&mut Directory> {
        self.node(id)?.directory()
    }

    pub(crate) fn child(&mut self, parent: NodeId, name: &str) -> Result<Option<NodeId>> {
        Ok(self.directory(parent)?.children.get(name).copied())
    }

    pub(crate) fn place(&mut self, parent: NodeId, name: &str) -> Result<wire::Place> {
        Ok(wire::Place { directory: self.node(parent)?.number, name: name.to_owned() })
    }

    /// The nodes with changes that the servers lack.
    pub(crate) fn unsaved(&self) -> Vec<NodeId> {
        let is_unsaved = |node: &Node| node.link != Link::Removed && node.has_unpublished_content();
        self.nodes.iter().filter(|(_, node)| is_unsaved(node)).map(|(id, _)| *id).collect()
    }

    /// The files whose stored version the mount knows without asking the supernodes.
    pub(crate) fn trusted_files(&self) -> Vec<NodeId> {
        let is_stored = |node: &Node| matches!(&node.body, Body::File(file) if file.content().base.size > 0);
        let stored = self.nodes.iter().filter(|(_, node)| node.link != Link::Removed && is_stored(node));
        stored.map(|(id, _)| *id).filter(|id| self.policy(*id).trusts_cache()).collect()
    }

    pub(crate) fn attributes(&mut self, id: NodeId, now: Instant) -> Result<Attributes> {
        let owner = self.owner;
        let owner_override = self.owner_override;
        let umask = self.umask;
        let is_leased = self.is_leased();
        let delegated_ttl = self.policy(id).trusts_cache().then_some(self.ttl);
        let number =
            if id == NodeId::ROOT { id.0 } else { self.shown_number(self.nodes.get(&id).ok_or(UNKNOWN_NODE)?) };
        let node = self.node(id)?;
        let valid_for = match node.name_count() {
            _ if is_leased => LEASED_TTL,
            // `open` revalidates only a node's first name, so the kernel must look the others up for every call.
            2.. => Duration::ZERO,
            // No call tells the mount that its path has led through a cached link.
            _ if node.kind == Kind::Symlink => Duration::ZERO,
            // A recall does not notify the kernel, because that can deadlock.
            _ => delegated_ttl.unwrap_or(node.fresh_until.since(now)),
        };
        let stored = node.properties.to_attributes(node.kind, owner, umask);
        // A lost file must differ from its source, or sync tools skip it and may delete its last good copy (P14).
        let is_lost = node.file().is_ok_and(|file| file.is_lost());
        Ok(Attributes {
            owner: node.properties.override_owner(stored.owner, owner_override),
            number,
            size: node.file().map_or(DIRECTORY_BYTES, |file| file.content().size) + u64::from(is_lost),
            modified: if is_lost { 0 } else { stored.modified },
            links: if node.is_deleted { 0 } else { node.name_count() },
            valid_for,
            ..stored
        })
    }

    /// The inode number that programs see.
    fn shown_number(&self, node: &Node) -> u64 {
        node.stable_number.filter(|_| self.is_one_snapshot).map_or(node.number, NonZeroU64::get)
    }

    /// The path of the entry `name` in `parent`.
    pub(crate) fn path(&self, mut parent: NodeId, name: &str) -> Result<RemotePath> {
        let mut names = vec![name];
        // The moves of other clients can leave a cycle until the directories are looked up again.
        while let Some(node) = self.nodes.get(&parent).filter(|_| parent != NodeId::ROOT && names.len() <= DEPTH_MAX) {
            names.push(&node.place.name);
            parent = node.parent;
        }
        names.reverse();
        let path = self.root_path.join(&names.join("/")).ok();
        path.filter(|path| path.components().count() <= DEPTH_MAX)
            .ok_or(Error::new(Errno::NAMETOOLONG, "the path is too long or has too many components"))
    }

    pub(crate) fn location(&self, id: NodeId) -> Result<Location> {
        let Node { number, parent, place, moved_into, .. } = self.nodes.get(&id).ok_or(UNKNOWN_NODE)?;
        let path = match moved_into.as_ref().and_then(|directory| directory.join(&place.name).ok()) {
            Some(path) => path,
            None => self.path(*parent, &place.name).or_else(|_| self.path(NodeId::ROOT, &place.name))?,
        };
        Ok(Location { number: *number, place: place.clone(), path })
    }

    /// Adds `node` as the entry `name` of `parent`.
    pub(crate) fn insert(&mut self, node: Node, parent: NodeId, name: &str) -> Result<NodeId> {
        let mut id = NodeId(self.shown_number(&node));
        if self.nodes.contains_key(&id) {
            self.last_alias += 1;
            id = NodeId(self.last_alias);
        }
        self.numbers.insert(node.number, id);
        self.nodes.insert(id, node);
        self.link(id, parent, name).map(|()| id)
    }

    /// Makes the entry `name` of `parent` the only name of the node. A node that is there loses that name.
    pub(crate) fn link(&mut self, id: NodeId, parent: NodeId, name: &str) -> Result<()> {
        let place = self.place(parent, name)?;
        self.unlink(id, Link::Detached);
        self.drop_name(parent, name);
        self.directory(parent)?.children.insert(name.to_owned(), id);
        let node = self.node(id)?;
        node.parent = parent;
        node.place = place;
        node.moved_into = None;
        node.link = Link::Linked;
        Ok(())
    }

    /// Takes the node out of its parents.
    pub(crate) fn unlink(&mut self, id: NodeId, link: Link) {
        for entry in self.nodes.get(&id).map(Node::further_names).unwrap_or_default() {
            self.forget_entry(entry.parent, &entry.name);
        }
        let Ok(node) = self.node(id) else { return };
        node.end_partial_coverage();
        if std::mem::replace(&mut node.link, link) == Link::Linked {
            let parent = node.parent;
            let name = node.place.name.clone();
            self.directory(parent).map(|directory| directory.children.remove(&name)).ok();
        }
    }

    /// Detaches the node permanently, so that the next lookup of its name asks the servers.
    pub(crate) fn disown(&mut self, id: NodeId) {
        let Some(&Node { number, parent, link, changed_at, .. }) = self.nodes.get(&id) else { return };
        if self.numbers.get(&number) == Some(&id) {
            self.numbers.remove(&number);
        }
        self.evicted_change_at = self.evicted_change_at.max(changed_at);
        if let Ok(directory) = self.directory(parent) {
            directory.forgotten_at = directory.forgotten_at.max(changed_at);
            if link == Link::Linked {
                directory.is_complete = false;
                directory.evictions += 1;
                self.unlink(id, Link::Detached);
            }
        }
        if self.node(id).is_ok_and(|node| node.links.take().is_some()) && self.policy(id).trusts_cache() {
            self.forgotten_at = self.forgotten_at.max(changed_at);
        }
    }

    /// Makes the next lookup of the entry ask the servers. Its node continues wherever it is found.
    pub(crate) fn forget_entry(&mut self, parent: NodeId, name: &str) {
        let Ok(directory) = self.directory(parent) else { return };
        directory.is_complete = false;
        directory.evictions += 1;
        self.drop_name(parent, name);
    }

    /// Records that the file `number` may have lost the name `entry`. Earlier replies may still have it.
    pub(crate) fn end_withdrawal(&mut self, entry: &EntryName, number: u64) {
        self.withdrawals.remove(entry);
        let child = self.child(entry.parent, &entry.name).ok().flatten();
        if child.and_then(|id| self.nodes.get(&id)).is_some_and(|node| node.number == number) {
            self.forget_entry(entry.parent, &entry.name);
        }
        let tick = self.next_tick();
        self.directory(entry.parent).map(|directory| directory.forgotten_at = tick).ok();
    }

    /// Records that this mount has changed the node, so that replies to earlier requests are ignored.
    pub(crate) fn mark_changed(&mut self, id: NodeId) {
        let tick = self.next_tick();
        self.node(id).map(|node| node.changed_at = tick).ok();
    }

    /// Gives the kernel a reference to the node, which it may cache as `entry` for `valid_for`.
    pub(crate) fn hold_for_kernel(&mut self, id: NodeId, entry: EntryName, valid_for: Duration, now: Instant) {
        self.hold(id);
        if !self.is_leased() {
            self.node(id).map(|node| node.record_cached_name(entry, valid_for, now)).ok();
        }
    }

    pub(crate) fn hold(&mut self, id: NodeId) {
        self.node(id).map(|node| node.references += 1).ok();
    }

    /// Drops `count` references, and evicts the node if those were the last.
    pub(crate) fn release(&mut self, id: NodeId, count: u64) {
        self.node(id).map(|node| node.references = node.references.saturating_sub(count)).ok();
        self.evict_if_unused(id);
    }

    /// Drops a reference, but keeps the node as a cache.
    pub(crate) fn release_to_cache(&mut self, id: NodeId) {
        match self.node(id) {
            Ok(node) if node.link == Link::Linked => node.references = node.references.saturating_sub(1),
            _ => self.release(id, 1),
        }
    }

    fn evict_if_unused(&mut self, id: NodeId) {
        if id != NodeId::ROOT && self.nodes.get(&id).is_some_and(|node| node.references == 0 && is_leaf(node)) {
            self.disown(id);
            self.nodes.remove(&id);
        }
    }

    /// Evicts unused nodes until at most `wanted` are left. If that is not enough, returns the names that the kernel
    /// should forget.
    pub(crate) fn prune(&mut self, wanted: usize) -> Vec<EntryName> {
        let excess = |tree: &Self| tree.len().saturating_sub(wanted);
        let unused = self.nodes.iter().filter(|(_, node)| node.references == 0 && is_leaf(node));
        let unused: Vec<NodeId> = unused.map(|(id, _)| *id).take(excess(self)).collect();
        unused.into_iter().for_each(|id| self.evict_if_unused(id));
        // Forgetting the name of a directory would detach the mounts below it and break `getcwd` in it.
        let is_idle = |node: &&Node| node.link == Link::Linked && matches!(&node.body, Body::File(it) if it.users == 0);
        let idle = self.nodes.values().filter(is_idle).take(excess(self));
        idle.flat_map(|node| node.further_names().into_iter().chain([node.entry_name()])).collect()
    }
}

fn is_leaf(node: &Node) -> bool {
    !matches!(&node.body, Body::Directory(directory) if !directory.children.is_empty())
}
