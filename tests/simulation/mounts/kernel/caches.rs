//! The kernel's directory entries and inodes, and the notifications with which a mount drops them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mount::{Attributes, Entry, EntryName, KernelCache, Kind, NodeId};
use parking_lot::Mutex;
use tokio::sync::RwLock;

use crate::system::now;

struct Dentry {
    id: NodeId,
    valid_until: Duration,
}

#[derive(Default)]
pub struct Inode {
    pub is_directory: bool,
    pub number: u64,
    pub size: u64,
    pub links: u32,
    pub valid_until: Duration,
    pub page: Option<Vec<u8>>,
    pub descriptors: u32,
    /// The [`Caches::version`] of its last local change or invalidation. Replies to earlier requests are ignored.
    pub version: u64,
    references: u64,
    /// For a directory: lookups share it, and changes and notifications hold it alone.
    lock: Arc<RwLock<()>>,
}

#[derive(Default)]
struct State {
    dentries: BTreeMap<(NodeId, String), Dentry>,
    inodes: BTreeMap<NodeId, Inode>,
    version: u64,
}

/// Cloning it is cheap.
#[derive(Clone, Default)]
pub struct Caches(Arc<Mutex<State>>);

fn key(entry: &EntryName) -> (NodeId, String) {
    (entry.parent, entry.name.clone())
}

impl Caches {
    pub fn version(&self) -> u64 {
        self.0.lock().version
    }

    pub fn with_inode<T>(&self, id: NodeId, action: impl FnOnce(&mut Inode) -> T) -> T {
        action(self.0.lock().inodes.entry(id).or_default())
    }

    /// Like [`Caches::with_inode`], for a change after which the attributes must be read again.
    pub fn change_inode(&self, id: NodeId, change: impl FnOnce(&mut Inode)) {
        let state = &mut *self.0.lock();
        state.version += 1;
        let inode = state.inodes.entry(id).or_default();
        inode.version = state.version;
        inode.valid_until = Duration::ZERO;
        change(inode);
    }

    pub fn lock_of(&self, directory: NodeId) -> Arc<RwLock<()>> {
        self.with_inode(directory, |inode| Arc::clone(&inode.lock))
    }

    /// Stores the reply to a request that was sent at `version`. Only a new size drops the page.
    pub fn set_attributes(&self, id: NodeId, attributes: &Attributes, version: u64) {
        self.with_inode(id, |inode| {
            if inode.version <= version {
                inode.page.take_if(|_| inode.size != attributes.size);
                inode.size = attributes.size;
                inode.links = attributes.links;
                inode.valid_until = now() + attributes.valid_for;
            }
            inode.number = attributes.number;
            inode.is_directory = attributes.kind == Kind::Directory;
        });
    }

    pub fn valid_name(&self, entry: &EntryName) -> Option<NodeId> {
        self.0.lock().dentries.get(&key(entry)).filter(|dentry| now() < dentry.valid_until).map(|dentry| dentry.id)
    }

    /// Stores a reply that has a reference to its node. A directory keeps only its latest name.
    pub fn add_name(&self, name: &EntryName, found: &Entry, version: u64) {
        self.set_attributes(found.id, &found.attributes, version);
        self.with_inode(found.id, |inode| inode.references += 1);
        let dentries = &mut self.0.lock().dentries;
        dentries.retain(|_, dentry| dentry.id != found.id || found.attributes.kind != Kind::Directory);
        dentries.insert(key(name), Dentry { id: found.id, valid_until: now() + found.attributes.valid_for });
    }

    pub fn remove_name(&self, entry: &EntryName) {
        self.0.lock().dentries.remove(&key(entry));
    }

    /// The entry keeps its expiry.
    pub fn move_name(&self, from: &EntryName, to: &EntryName) {
        let dentries = &mut self.0.lock().dentries;
        dentries.remove(&key(to));
        let moved = dentries.remove(&key(from));
        dentries.extend(moved.map(|dentry| (key(to), dentry)));
    }

    /// Drops the inodes that have no name, entry or descriptor, and returns their references.
    pub fn take_unused(&self) -> Vec<(NodeId, u64)> {
        let State { dentries, inodes, .. } = &mut *self.0.lock();
        let used: BTreeSet<NodeId> = dentries.iter().flat_map(|((parent, _), dentry)| [*parent, dentry.id]).collect();
        let is_unused =
            |id: &NodeId, inode: &mut Inode| *id != NodeId::ROOT && !used.contains(id) && inode.descriptors == 0;
        inodes.extract_if(.., is_unused).map(|(id, inode)| (id, inode.references)).collect()
    }
}

impl KernelCache for Caches {
    fn forget_content(&self, node: NodeId) -> BoxFuture<'static, ()> {
        self.change_inode(node, |inode| inode.page = None);
        Box::pin(async {})
    }

    /// The model has one page for each file.
    fn forget_pages(&self, node: NodeId, _: Vec<Range<u64>>) -> BoxFuture<'static, ()> {
        self.forget_content(node)
    }

    fn forget_names(&self, entries: Vec<EntryName>) -> BoxFuture<'static, ()> {
        let caches = self.clone();
        let forget = async move {
            for entry in entries {
                let _directory = caches.lock_of(entry.parent).write_owned().await;
                caches.remove_name(&entry);
            }
        };
        common::task::spawn(forget).map(drop).boxed()
    }
}
