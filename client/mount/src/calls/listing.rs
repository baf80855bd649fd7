//! Lists directories. A listing holds one page at a time, so its memory does not depend on the directory's size.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use proto::mounts::v1 as wire;

use crate::attributes::Attributes;
use crate::delegation::request::Intent;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::absorb::Found;
use crate::state::handles::{Child, HandleId, Listing};
use crate::state::node::{EntryName, Link, NodeId};

const PAGE_ENTRIES_MAX: usize = 1000;

/// Entries in order of name, each with a reference, and the name after which the next page begins.
struct Page {
    entries: Vec<Child>,
    next: Option<String>,
}

/// The start of a page.
struct Cursor {
    directory: NodeId,
    after: String,
    /// The directory's count of evictions at the first page.
    evictions: u64,
}

impl Filesystem {
    pub fn open_directory(&self, directory: NodeId) -> Result<HandleId> {
        let mut state = self.working_state()?;
        let evictions = state.tree.directory(directory)?.evictions;
        let handle = state.handles.next_id();
        let listing = Listing { directory, page: Vec::new(), position: 0, next: Some(String::new()), evictions };
        state.handles.listings.insert(handle, listing);
        if state.tree.policy(directory).trusts_cache() {
            self.prefetch_directories(&mut state, directory).ok();
        }
        Ok(handle)
    }

    pub fn release_directory(&self, handle: HandleId) {
        let mut state = self.state.lock();
        if let Some(listing) = state.handles.listings.remove(&handle) {
            release_page(&mut state, listing.page);
        }
    }

    /// Calls `add` for the entries from `position` on, without `.` and `..`, until it returns false. Its first argument
    /// is the position after the entry. Each accepted entry gets a reference. No call means the end of the directory.
    pub async fn read_directory(
        &self,
        handle: HandleId,
        position: u64,
        mut add: impl FnMut(u64, &str, NodeId, &Attributes) -> bool,
    ) -> Result<()> {
        let directory = self.working_state()?.handles.listing(handle)?.directory;
        if !self.confirm_policy(directory).await?.trusts_cache() && position == 0 {
            self.note_call_in_parent(directory, Intent::Read).await;
            self.note_call(directory, Intent::Read).await;
        }
        self.rewind_if_before(handle, position)?;
        loop {
            let cursor = {
                let State { handles, tree, contended, .. } = &mut *self.working_state()?;
                let listing = handles.listing(handle)?;
                let mut has_entries = false;
                for (next, Child { name, .. }) in
                    (listing.position + 1..).zip(&listing.page).filter(|(next, _)| *next > position)
                {
                    let Some(id) = tree.child(listing.directory, name)? else { continue };
                    has_entries = true;
                    let mut attributes = tree.attributes(id, self.now())?;
                    if !contended.is_empty() && contended.contains_key(&EntryName::new(listing.directory, name)) {
                        attributes.valid_for = Duration::ZERO;
                    }
                    if !add(next, name, id, &attributes) {
                        break;
                    }
                    tree.node(id)?.is_uncached &= attributes.valid_for.is_zero();
                    tree.hold_for_kernel(id, EntryName::new(listing.directory, name), attributes.valid_for, self.now());
                }
                let Some(after) = listing.next.clone().filter(|_| !has_entries) else { return Ok(()) };
                Cursor { directory: listing.directory, after, evictions: listing.evictions }
            };
            if !cursor.after.is_empty() {
                self.note_call(directory, Intent::Read).await;
            }
            let Page { entries, next } = self.next_page(cursor).await?;
            let mut state = self.state.lock();
            state.tree.directory(directory)?.was_listed = true;
            let listing = state.handles.listing(handle)?;
            listing.position += listing.page.len() as u64;
            listing.next = next;
            let done = std::mem::replace(&mut listing.page, entries);
            release_page(&mut state, done);
        }
    }

    /// Begins the listing again after `rewinddir`, or after a `seekdir` to an earlier page.
    fn rewind_if_before(&self, handle: HandleId, position: u64) -> Result<()> {
        let state = &mut *self.working_state()?;
        let listing = state.handles.listing(handle)?;
        if position == 0 || position < listing.position {
            let evictions = state.tree.directory(listing.directory)?.evictions;
            listing.position = 0;
            listing.next = Some(String::new());
            listing.evictions = evictions;
            let page = std::mem::take(&mut listing.page);
            release_page(state, page);
        }
        Ok(())
    }

    /// Loads one more page of a directory into a trusted cache.
    pub(super) async fn probe(&self, directory: NodeId) -> Result<()> {
        let cursor = {
            let tree = &mut self.working_state()?.tree;
            let entries = tree.directory(directory)?;
            let after = std::mem::take(&mut entries.probe.after);
            let evictions = if after.is_empty() { entries.evictions } else { entries.probe.evictions };
            Cursor { directory, after, evictions }
        };
        let evictions = cursor.evictions;
        let page = self.next_page(cursor).await?;
        let state = &mut *self.state.lock();
        release_page(state, page.entries);
        let probe = &mut state.tree.directory(directory)?.probe;
        probe.after = page.next.unwrap_or_default();
        probe.evictions = evictions;
        Ok(())
    }

    pub(super) fn listing_request(&self, directory: u64) -> wire::ReadDirectoryRequest {
        wire::ReadDirectoryRequest { directory, in_place: true, mount_id: self.id, ..Default::default() }
    }

    pub(super) async fn is_empty_directory(&self, directory: NodeId) -> Result<bool> {
        let evictions = self.working_state()?.tree.directory(directory)?.evictions;
        let mut after = Some(String::new());
        while let Some(name) = after {
            let Page { entries, next } = self.next_page(Cursor { directory, after: name, evictions }).await?;
            if !entries.is_empty() {
                release_page(&mut self.state.lock(), entries);
                return Ok(false);
            }
            after = next;
        }
        Ok(true)
    }

    async fn next_page(&self, cursor: Cursor) -> Result<Page> {
        let Cursor { directory, ref after, evictions } = cursor;
        let loading = Arc::clone(&self.working_state()?.tree.directory(directory)?.loading);
        let _loading = if self.policy(directory).trusts_cache() { Some(loading.lock().await) } else { None };
        loop {
            let (request, asked) = {
                let mut state = self.working_state()?;
                let is_trusted = state.tree.policy(directory).trusts_cache();
                let node = state.tree.node(directory)?;
                if node.link == Link::Removed || (is_trusted && node.directory()?.is_complete) {
                    return take_page(&mut state, directory, after, None);
                }
                let request = wire::ReadDirectoryRequest { after: after.clone(), ..self.listing_request(node.number) };
                (request, state.tree.begin_request(self.now()))
            };
            let reply = self.call(|| self.client.mounts().read_directory(request.clone())).await?;
            let mut state = self.working_state()?;
            if state.tree.is_outdated(directory, asked)? {
                continue;
            }
            let last = Some(reply.next).filter(|last| !last.is_empty());
            let found: Vec<Found> = reply.nodes.into_iter().map(Found::from).collect();
            let local = state.tree.directory(directory)?.children.range::<str, _>(between(after, last.as_deref()));
            let is_gone = |name: &&String| found.binary_search_by(|found| found.name.cmp(name)).is_err();
            for name in local.map(|(name, _)| name).filter(is_gone).cloned().collect::<Vec<_>>() {
                state.tree.absorb(directory, &name, None, asked)?;
            }
            for found in found {
                state.tree.absorb(directory, &found.name.clone(), Some(found), asked)?;
            }
            let entries = state.tree.directory(directory)?;
            entries.is_complete |= last.is_none() && entries.evictions == evictions;
            return take_page(&mut state, directory, after, last);
        }
    }
}

fn between<'a>(after: &'a str, last: Option<&'a str>) -> (Bound<&'a str>, Bound<&'a str>) {
    (Bound::Excluded(after), last.map_or(Bound::Unbounded, |last| Bound::Included(last.max(after))))
}

/// The page of the children after `after` and up to `last`.
fn take_page(state: &mut State, directory: NodeId, after: &str, last: Option<String>) -> Result<Page> {
    let mut children = state.tree.directory(directory)?.children.range::<str, _>(between(after, last.as_deref()));
    let entries: Vec<_> =
        children.by_ref().take(PAGE_ENTRIES_MAX).map(|(name, id)| Child { name: name.clone(), id: *id }).collect();
    let next = if children.next().is_some() { entries.last().map(|child| child.name.clone()) } else { last };
    entries.iter().for_each(|child| state.tree.hold(child.id));
    Ok(Page { entries, next })
}

fn release_page(state: &mut State, page: Vec<Child>) {
    page.into_iter().for_each(|child| state.tree.release_to_cache(child.id));
}
