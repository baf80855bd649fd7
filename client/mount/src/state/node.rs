//! A file or directory as the kernel knows it.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU64;
use std::sync::Arc;

use common::path::RemotePath;
use common::time::Instant;
use proto::mounts::v1 as wire;

use super::demand::{Demand, Scan};
use super::file::File;
use super::growth::Allowance;
use super::policy::DelegationId;
use super::reliance::Reliance;
use crate::attributes::{Attributes, Edit, Kind, Properties};
use crate::error::{Errno, Error, Result};

/// Identifies a node to the kernel. It equals the inode number, unless another node of the same file exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub(crate) u64);

impl NodeId {
    /// The mounted directory.
    pub const ROOT: Self = Self(1);
}

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EntryName {
    pub parent: NodeId,
    pub name: String,
}

impl EntryName {
    pub fn new(parent: NodeId, name: impl Into<String>) -> Self {
        Self { parent, name: name.into() }
    }
}

/// See `cached_names.rs`.
#[derive(Clone)]
pub(crate) struct CachedName {
    pub(crate) entry: EntryName,
    /// When the kernel stops beginning calls with the name. Those calls may reach the mount much later. `None` if it
    /// looks the name up for every call.
    pub(crate) until: Option<Instant>,
}

/// A node that a call has found or created. The caller owns one reference to it.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub id: NodeId,
    pub attributes: Attributes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// The node is an entry of its parent.
    Linked,
    /// Another client has moved, replaced or deleted the entry, or the file has only names that are not in memory.
    /// Changes are still published: they follow the file, or conflict at its last place.
    Detached,
    /// This mount has removed the last name. Changes stay local.
    Removed,
}

pub(crate) struct Node {
    pub(crate) number: u64,
    /// The number that the node has in every snapshot, if it is in one.
    pub(super) stable_number: Option<NonZeroU64>,
    pub(crate) kind: Kind,
    /// The node cannot change, and its locks stay on this machine. A snapshot has its own inode numbers.
    pub(crate) is_in_snapshot: bool,
    pub(crate) parent: NodeId,
    /// The parent's inode number, and the name.
    pub(crate) place: wire::Place,
    /// The name that a conflict or another client's move has taken from the node. The kernel may still cache it.
    pub(crate) former_name: Option<Box<EntryName>>,
    /// Empty below a lease, where no other client changes names.
    pub(crate) cached_names: Vec<CachedName>,
    /// The path of the directory of `place`, if the file was found there by its number. It then overrides `parent`.
    pub(super) moved_into: Option<Box<RemotePath>>,
    pub(crate) link: Link,
    /// A lock has shown that another client has deleted the file. Further locks stay on this machine.
    pub(crate) is_deleted: bool,
    /// Set once the file has had several names.
    pub(crate) links: Option<Box<Links>>,
    pub(crate) properties: Properties,
    /// The changes of `properties` that have not been sent.
    pub(crate) pending: Edit,
    /// The references of the kernel, of open files and listings, and of the queue.
    pub(crate) references: u64,
    /// The number of changes of this node that are being sent.
    pub(crate) changes_in_flight: u32,
    /// The tick of the tree at which this mount last changed the node.
    pub(crate) changed_at: u64,
    /// The tick at which this mount last renamed the node.
    pub(super) renamed_at: u64,
    pub(crate) fresh_until: Instant,
    /// The kernel was last told not to cache the name, so it looks the name up for every call.
    pub(crate) is_uncached: bool,
    /// A batch has refreshed the node for a lookup that has not come yet.
    pub(crate) is_refreshed_ahead: bool,
    /// It may have ended, so read it through `Tree::delegation_of`.
    pub(crate) delegation: Option<DelegationId>,
    /// An edit of the file has stalled once. See `stalled.rs`.
    pub(crate) bypasses_queue: bool,
    pub(crate) body: Body,
}

/// The hard links of a file. See `links.rs`.
#[derive(Default)]
pub(crate) struct Links {
    /// The link count minus one.
    pub(super) other_names: u32,
    pub(super) further: Vec<FurtherName>,
    /// The round that sends the last queued change of the count. Until it ends, the supernodes have an older count.
    pub(crate) queued_round: Option<u64>,
    /// The file may have names outside its delegation. See `linked_coverage.rs`.
    pub(super) is_partly_covered: bool,
}

pub(crate) struct FurtherName {
    pub(crate) entry: EntryName,
    /// The link is queued.
    pub(crate) is_unsent: bool,
    pub(super) own_copy: Option<OwnCopy>,
    /// The tick at which the name was last known to be current.
    pub(super) confirmed_at: Option<u64>,
}

/// The version that a link has made of one of this mount's own versions.
#[derive(Clone, Copy)]
pub(super) struct OwnCopy {
    pub(super) original: u64,
    pub(super) copy: u64,
}

pub(crate) enum Body {
    Directory(Box<Directory>),
    /// Also a link or a special file.
    File(Box<File>),
}

#[derive(Default)]
pub(crate) struct Directory {
    pub(crate) children: BTreeMap<String, NodeId>,
    /// With a trusted cache: `children` has every entry.
    pub(crate) is_complete: bool,
    /// With a trusted cache: the pages that were loaded without a listing.
    pub(crate) probe: Probe,
    /// A program has listed the directory.
    pub(crate) was_listed: bool,
    /// With a trusted cache: held while a page is loaded, so that no two calls ask for the same one.
    pub(crate) loading: Arc<tokio::sync::Mutex<()>>,
    /// With a trusted cache: the file that was last read from its start.
    pub(crate) last_read: Option<NodeId>,
    /// The names whose removal is queued, each with the number of the round that sends it.
    pub(crate) removed: HashMap<String, u64>,
    /// The tick of the last local change that this directory no longer remembers. Older replies cannot be used.
    pub(crate) forgotten_at: u64,
    /// The tick at which the cache last became trusted.
    pub(super) trusted_at: u64,
    /// Counts the children that were dropped from memory.
    pub(crate) evictions: u64,
    pub(crate) allowance: Allowance,
    pub(crate) read_demand: Demand,
    pub(crate) write_demand: Demand,
    pub(crate) scan: Scan,
    /// The delegation under which the kernel's path to the directory was found current. Moving the directory, or one
    /// above it, recalls that delegation.
    pub(crate) path_checked_under: Option<DelegationId>,
}

impl Directory {
    /// Call this when the cache becomes trusted at `tick`. Earlier replies and pages say nothing about the present.
    pub(super) fn distrust_entries(&mut self, tick: u64) {
        self.is_complete = false;
        self.probe = Probe::default();
        self.forgotten_at = tick;
        self.trusted_at = tick;
        self.evictions += 1;
        self.allowance = Allowance::default();
    }
}

#[derive(Default)]
pub(crate) struct Probe {
    /// Counts the lookups that the cache could not answer.
    pub(crate) misses: u32,
    /// The name after which the next page begins.
    pub(crate) after: String,
    /// The directory's count of evictions at the first page.
    pub(crate) evictions: u64,
}

/// Where the servers find a file.
#[derive(Clone)]
pub(crate) struct Location {
    pub(crate) number: u64,
    pub(crate) place: wire::Place,
    /// Out of date if another client has moved a directory above the file.
    pub(crate) path: RemotePath,
}

impl Node {
    /// A node without a name and without references.
    pub(crate) fn new(number: u64, kind: Kind, properties: Properties, fresh_until: Instant) -> Self {
        Self {
            number,
            stable_number: None,
            kind,
            is_in_snapshot: false,
            parent: NodeId::ROOT,
            place: wire::Place::default(),
            former_name: None,
            cached_names: Vec::new(),
            moved_into: None,
            link: Link::Detached,
            is_deleted: false,
            links: None,
            properties,
            pending: Edit::new(),
            references: 0,
            changes_in_flight: 0,
            changed_at: 0,
            renamed_at: 0,
            fresh_until,
            is_uncached: false,
            is_refreshed_ahead: false,
            delegation: None,
            bypasses_queue: false,
            body: if kind == Kind::Directory { Body::Directory(Box::default()) } else { Body::File(Box::default()) },
        }
    }

    pub(crate) fn file(&mut self) -> Result<&mut File> {
        if let Body::File(file) = &mut self.body { Ok(file) } else { Err(Error::IS_DIRECTORY) }
    }

    pub(crate) fn directory(&mut self) -> Result<&mut Directory> {
        match &mut self.body {
            Body::Directory(directory) => Ok(directory),
            Body::File(_) => Err(Error::new(Errno::NOTDIR, "the call needs a directory, but this is a file")),
        }
    }

    /// The node's last known name.
    pub(crate) fn entry_name(&self) -> EntryName {
        EntryName::new(self.parent, &self.place.name)
    }

    /// The place by which requests name this node. A directory is found wherever it is.
    pub(crate) fn address(&self) -> wire::Place {
        match self.body {
            Body::Directory(_) => wire::Place { directory: self.number, name: String::new() },
            Body::File(_) => self.place.clone(),
        }
    }

    /// The stored file under this file's name, unless a publication is in flight.
    pub(crate) fn expected_file(&self) -> Option<wire::ExpectedFile> {
        let Body::File(file) = &self.body else { return None };
        let base = &file.content().base;
        Some(match base.version {
            0 => file.replaced.as_deref().cloned().unwrap_or_default(),
            _ => wire::ExpectedFile { number: self.number, digest: base.digest.clone() },
        })
    }

    /// Applies `edit`, and leaves it to the next publication.
    pub(crate) fn defer(&mut self, edit: Edit, now: i64) {
        self.forget_ended_reliance();
        self.properties.apply_unsent(&edit, now);
        self.pending.extend(edit);
    }

    /// Call this before a change. It must not rely on the locks of earlier changes that have been stored.
    pub(crate) fn forget_ended_reliance(&mut self) {
        if !self.needs_saving()
            && let Ok(file) = self.file()
        {
            file.reliance = Reliance::default();
        }
    }

    /// Takes the pending changes, to send them without content.
    pub(crate) fn take_pending(&mut self) -> Edit {
        self.properties.mark_sent(&self.properties.to_pairs());
        std::mem::take(&mut self.pending)
    }

    pub(crate) fn has_unpublished_content(&self) -> bool {
        matches!(&self.body, Body::File(file) if file.has_unpublished_changes())
    }

    /// Whether the servers lack a change of the content or the attributes.
    pub(crate) fn needs_saving(&self) -> bool {
        self.link != Link::Removed && (self.has_unpublished_content() || !self.pending.is_empty())
    }

    /// Whether a reply to a request that was sent at `tick` may lack a change of this mount.
    pub(crate) const fn is_newer_than(&self, tick: u64) -> bool {
        self.changes_in_flight > 0 || self.changed_at > tick
    }
}
