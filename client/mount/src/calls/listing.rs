//! Lists directories. A listing holds one page at a time, so its memory does not depend on the directory's size.

use std::time::Duration;

use crate::attributes::Attributes;
use crate::delegation::request::Intent;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::names::pages::{Cursor, Page, release_page};
use crate::state::State;
use crate::state::handles::{Child, HandleId, Listing};
use crate::state::node::{EntryName, NodeId};

impl Filesystem {
    pub fn open_directory(&self, directory: NodeId) -> Result<HandleId> {
        let mut state = self.context.working_state()?;
        let evictions = state.tree.directory(directory)?.evictions;

        let listing = Listing { directory, page: Vec::new(), position: 0, next: Some(String::new()), evictions };
        let handle = state.handles.add_listing(listing);
        if state.tree.policy(directory).trusts_cache() {
            self.names.prefetch_directories(&mut state, directory).ok();
        }
        Ok(handle)
    }

    pub fn release_directory(&self, handle: HandleId) {
        let mut state = self.context.state();
        if let Some(listing) = state.handles.remove_listing(handle) {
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
        let directory = self.context.working_state()?.handles.listing(handle)?.directory;
        if !self.context.confirm_policy(directory).await?.trusts_cache() && position == 0 {
            self.delegator.note_call_in_parent(directory, Intent::Read).await;
            self.delegator.note_call(directory, Intent::Read).await;
        }
        self.context.wait_for_withdrawals_in(directory).await?;
        self.rewind_if_before(handle, position)?;
        loop {
            let cursor = {
                let State { handles, tree, .. } = &mut *self.context.working_state()?;
                let listing = handles.listing(handle)?;
                let mut has_entries = false;
                for (next, Child { name, .. }) in
                    (listing.position + 1..).zip(&listing.page).filter(|(next, _)| *next > position)
                {
                    let Some(id) = tree.child(listing.directory, name)? else { continue };
                    has_entries = true;
                    let mut attributes = tree.attributes(id, self.context.now())?;
                    if self.names.is_contended(listing.directory, name) {
                        attributes.valid_for = Duration::ZERO;
                    }
                    if !add(next, name, id, &attributes) {
                        break;
                    }
                    tree.node(id)?.is_uncached &= attributes.valid_for.is_zero();
                    tree.hold_for_kernel(
                        id,
                        EntryName::new(listing.directory, name),
                        attributes.valid_for,
                        self.context.now(),
                    );
                }
                let Some(after) = listing.next.clone().filter(|_| !has_entries) else { return Ok(()) };
                Cursor { directory: listing.directory, after, evictions: listing.evictions }
            };
            if !cursor.after.is_empty() {
                self.delegator.note_call(directory, Intent::Read).await;
            }
            let Page { entries, next } = self.names.next_page(cursor).await?;
            let mut state = self.context.state();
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
        let state = &mut *self.context.working_state()?;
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
}
