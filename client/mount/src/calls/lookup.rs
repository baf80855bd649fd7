//! `lookup`, `forget` and `stat`.
//!
//! Only a trusted cache remembers that a name is absent. The first `open` after another machine has created a file
//! therefore finds it.

use std::sync::Arc;
use std::time::Duration;

use common::path::COMPONENT_BYTES_MAX;
use proto::names::v1::ResolveReply;

use crate::attributes::Attributes;
use crate::data::base::lasting_digest;
use crate::delegation::request::Intent;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::absorb::Found;
use crate::state::node::{Body, Entry, EntryName, Link, NodeId};

/// A trusted cache loads a page of the directory at its first miss, and then once per this many misses.
const MISSES_PER_PAGE: u32 = 16;
const PROBED_PAGES_MAX: u32 = 64;

/// The supernodes' answer about a name.
pub(crate) struct FetchedEntry {
    pub(super) id: Option<NodeId>,
    pub(super) content: Option<ResolveReply>,
    /// See `Base::digest`. Empty if there is no file.
    pub(super) digest: Vec<u8>,
}

/// The request that renews the attributes of a node.
enum Refresh {
    Directory,
    File(EntryName),
    /// Finds the file by its number, so that a reader follows a rename.
    OpenFile,
}

/// Checks that an entry can have this name.
pub(super) fn check_name(name: &str) -> Result<()> {
    match name {
        _ if name.len() > COMPONENT_BYTES_MAX => Err(Error::new(Errno::NAMETOOLONG, "the name is too long")),
        "" | "." | ".." => Err(Error::new(Errno::INVAL, "the name is empty or reserved")),
        _ if name.contains(|it: char| it.is_control() || it == '/') => {
            Err(Error::new(Errno::ILSEQ, "the name has a control character or a slash"))
        }
        _ => Ok(()),
    }
}

impl Filesystem {
    /// Returns the entry `name` of `parent`, if there is one.
    pub async fn lookup(&self, parent: NodeId, name: &str) -> Result<Option<Entry>> {
        match check_name(name) {
            Err(Error { errno: Errno::ILSEQ, .. }) => return Ok(None),
            checked => checked?,
        }
        let may_be_repetition = !self.state.lock().contended.is_empty();
        let was_contended = self.state.lock().is_contended(parent, name);
        let entry = EntryName::new(parent, name);
        let Some(id) = self.find_for_kernel(&entry).await? else { return Ok(None) };
        let state = &mut *self.working_state()?;
        // An outage must not use up the period in which the kernel repeats its call.
        if was_contended && !state.is_contended(parent, name) {
            self.mark_contended(state, entry.clone());
        }
        let mut attributes = state.tree.attributes(id, self.now())?;
        let is_contended = state.is_contended(parent, name);
        if is_contended || (may_be_repetition && state.tree.node(id)?.has_only_stale_content()) {
            attributes.valid_for = Duration::ZERO;
        }
        // A refused call may have come through any name of a linked file. Its repetition must revalidate that one.
        if attributes.links > 1 && (is_contended || state.contended.contains_key(&state.tree.node(id)?.entry_name())) {
            state.tree.make_first(id, &entry)?;
        }
        let node = state.tree.node(id)?;
        if node.is_first_name(parent, name) {
            node.is_uncached = attributes.valid_for.is_zero();
        }
        state.tree.hold_for_kernel(id, entry, attributes.valid_for, self.now());
        Ok(Some(Entry { id, attributes }))
    }

    /// Gives back `count` references to a node.
    pub fn forget(&self, id: NodeId, count: u64) {
        self.state.lock().tree.release(id, count);
    }

    /// The node that `name` has now.
    pub(super) async fn find(&self, parent: NodeId, name: &str) -> Result<Option<NodeId>> {
        self.confirm_policy(parent).await?;
        if let Some(known) = self.find_in_memory(parent, name)? {
            return Ok(known);
        }
        Box::pin(self.find_after_miss(parent, name)).await
    }

    async fn find_after_miss(&self, parent: NodeId, name: &str) -> Result<Option<NodeId>> {
        self.note_call(parent, Intent::Read).await;
        self.probe_if_due(parent).await?;
        if let Some(known) = self.find_in_memory(parent, name)? {
            return Ok(known);
        }
        match self.refresh_in_batch(parent, name).await? {
            Some(id) => Ok(Some(id)),
            None => Ok(self.fetch_entry(parent, name, false).await?.id),
        }
    }

    /// Counts a miss of the cache. Most directories fit into one page, which then answers all later lookups.
    pub(super) async fn probe_if_due(&self, parent: NodeId) -> Result<()> {
        if self.confirm_policy(parent).await?.trusts_cache() && self.is_probe_due(parent)? {
            // The caller's own request reports a failure.
            self.probe(parent).await.ok();
        }
        Ok(())
    }

    fn is_probe_due(&self, parent: NodeId) -> Result<bool> {
        let tree = &mut self.working_state()?.tree;
        let directory = tree.directory(parent)?;
        let misses = directory.probe.misses;
        if directory.is_complete || misses == MISSES_PER_PAGE * PROBED_PAGES_MAX {
            return Ok(false);
        }
        directory.probe.misses += 1;
        Ok(misses.is_multiple_of(MISSES_PER_PAGE))
    }

    /// The answer to a lookup, if a trusted cache has it.
    fn find_in_memory(&self, parent: NodeId, name: &str) -> Result<Option<Option<NodeId>>> {
        let tree = &mut self.working_state()?.tree;
        let directory = tree.directory(parent)?;
        let child = directory.children.get(name).copied();
        let is_known = child.is_some() || directory.is_complete || directory.removed.contains_key(name);
        Ok((is_known && tree.common_policy(parent, child).trusts_cache()).then_some(child))
    }

    /// Asks the supernodes for an entry.
    pub(crate) async fn fetch_entry(&self, parent: NodeId, name: &str, with_content: bool) -> Result<FetchedEntry> {
        loop {
            let (place, asked) = {
                let tree = &mut self.working_state()?.tree;
                (tree.place(parent, name)?, tree.begin_request(self.now()))
            };
            let reply = self.ask(&place, with_content).await?;
            let tree = &mut self.working_state()?.tree;
            if !tree.is_outdated(parent, asked)? {
                let entry = reply.node.as_ref().and_then(|node| node.entry.as_ref());
                let digest = entry.map(lasting_digest).unwrap_or_default().to_vec();
                let id = tree.absorb(parent, name, reply.node.map(Found::from), asked)?;
                return Ok(FetchedEntry { id, content: reply.content, digest });
            }
        }
    }

    /// Updates a node from the supernodes, even if it is open. Returns false if a local change has overtaken the reply.
    pub(crate) async fn refresh_in_place(&self, id: NodeId) -> Result<bool> {
        let (request, asked) = {
            let tree = &mut self.working_state()?.tree;
            let node = tree.node(id)?;
            let number = if node.file().is_ok() { node.number } else { 0 };
            (self.lookup_request(&node.address(), number), tree.begin_request(self.now()))
        };
        let found = self.call(|| self.client.mounts().lookup(request.clone())).await?.node.ok_or(Error::DISPLACED)?;
        self.working_state()?.tree.absorb_in_place(id, found.into(), asked)
    }

    /// Finds a file by its number. Updates its location, and its content as far as an open file may change.
    pub(crate) async fn refresh_file(&self, id: NodeId) -> Result<()> {
        let (location, asked) = {
            let tree = &self.working_state()?.tree;
            (tree.location(id)?, tree.begin_request(self.now()))
        };
        let reply = match self.ask_for_file(&location, false).await {
            // The directory is gone.
            Err(Error { errno: Errno::STALE, .. }) => Default::default(),
            reply => reply?,
        };
        let tree = &mut self.working_state()?.tree;
        let before = Arc::clone(&tree.file(id)?.content().base);
        tree.absorb_by_number(id, reply, asked)?;
        let after = &tree.file(id)?.content().base;
        // The kernel drops its pages by itself only if the size changes.
        if after.size == before.size && after.digest != before.digest {
            drop(self.kernel().forget_content(id));
        }
        Ok(())
    }

    /// The attributes of a node. Fails with `ESTALE` if it is no longer at its name, and nobody has it open.
    pub async fn attributes(&self, id: NodeId) -> Result<Attributes> {
        if !self.working_state()?.tree.node(id)?.has_unpublished_content() {
            self.confirm_policy(id).await?;
        }
        let refresh = {
            let mut state = self.working_state()?;
            let policy = state.tree.policy(id);
            let node = state.tree.node(id)?;
            let is_local = policy.trusts_cache() || node.link == Link::Removed || node.has_unpublished_content();
            let is_fresh = is_local || node.changes_in_flight > 0 || self.now() < node.fresh_until;
            match &node.body {
                _ if is_fresh => None,
                Body::Directory(_) => Some(Refresh::Directory),
                Body::File(file) if file.users > 0 => Some(Refresh::OpenFile),
                Body::File(_) => (node.link == Link::Linked).then(|| Refresh::File(node.entry_name())),
            }
        };
        match refresh {
            Some(Refresh::Directory) => drop(self.refresh_in_place(id).await?),
            Some(Refresh::OpenFile) => self.refresh_file(id).await?,
            Some(Refresh::File(entry)) => match self.find(entry.parent, &entry.name).await {
                // The directory is gone.
                Err(Error { errno: Errno::STALE, .. }) => self.state.lock().tree.drop_name(entry.parent, &entry.name),
                fetched => drop(fetched?),
            },
            None => {}
        }
        let state = &mut *self.working_state()?;
        let node = state.tree.node(id)?;
        if node.link == Link::Detached && !node.is_uncached && node.file().is_ok_and(|file| file.users == 0) {
            return Err(self.refuse_node_as_stale(state, id, Error::DISPLACED));
        }
        state.tree.attributes(id, self.now())
    }
}
