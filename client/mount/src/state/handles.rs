//! Open files and directories.

use std::collections::{BTreeSet, HashMap};

use super::node::{Entry, NodeId};
use super::reliance::SessionId;
use crate::error::{Errno, Error, Result};

/// Identifies an open file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HandleId(pub(crate) u64);

/// A file that a call has created and opened.
#[derive(Clone, Copy, Debug)]
pub struct CreatedFile {
    pub entry: Entry,
    pub handle: HandleId,
}

/// The flags of `open`.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenMode {
    pub reads: bool,
    pub writes: bool,
    pub appends: bool,
    pub truncates: bool,
}

impl OpenMode {
    pub(crate) const fn overwrites(self) -> bool {
        self.writes && !self.appends
    }
}

#[derive(Clone, Copy)]
pub(crate) struct OpenFile {
    pub(crate) id: NodeId,
    pub(crate) mode: OpenMode,
    /// The session of the program that has opened the file for writing.
    pub(crate) session: SessionId,
}

/// An entry of a directory, as it was when its page was loaded.
pub(crate) struct Child {
    pub(crate) name: String,
    pub(crate) id: NodeId,
}

/// An open directory, with one page of its entries.
pub(crate) struct Listing {
    pub(crate) directory: NodeId,
    /// Each holds a reference to its node.
    pub(crate) page: Vec<Child>,
    /// The number of entries before `page`.
    pub(crate) position: u64,
    /// The name after which the next page begins; `None` after the last page.
    pub(crate) next: Option<String>,
    /// The directory's count of evictions when the listing began.
    pub(crate) evictions: u64,
}

#[derive(Default)]
pub(crate) struct Handles {
    last: u64,
    files: HashMap<HandleId, OpenFile>,
    listings: HashMap<HandleId, Listing>,
}

impl Handles {
    const fn next_id(&mut self) -> HandleId {
        self.last += 1;
        HandleId(self.last)
    }

    pub(crate) fn add_file(&mut self, file: OpenFile) -> HandleId {
        let handle = self.next_id();
        self.files.insert(handle, file);
        handle
    }

    pub(crate) fn remove_file(&mut self, handle: HandleId) -> Option<OpenFile> {
        self.files.remove(&handle)
    }

    pub(crate) fn files(&self) -> impl ExactSizeIterator<Item = (HandleId, OpenFile)> {
        self.files.iter().map(|(handle, file)| (*handle, *file))
    }

    pub(crate) fn open_nodes(&self) -> BTreeSet<NodeId> {
        self.files.values().map(|open| open.id).collect()
    }

    pub(crate) fn add_listing(&mut self, listing: Listing) -> HandleId {
        let handle = self.next_id();
        self.listings.insert(handle, listing);
        handle
    }

    pub(crate) fn remove_listing(&mut self, handle: HandleId) -> Option<Listing> {
        self.listings.remove(&handle)
    }

    pub(crate) fn file(&self, handle: HandleId) -> Result<OpenFile> {
        self.files.get(&handle).copied().ok_or(Error::new(Errno::BADF, "the handle is not an open file"))
    }

    pub(crate) fn listing(&mut self, handle: HandleId) -> Result<&mut Listing> {
        self.listings.get_mut(&handle).ok_or(Error::new(Errno::BADF, "the handle is not an open directory"))
    }
}
