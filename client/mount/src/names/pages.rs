//! Loads a directory into the tree, one page at a time.

use std::ops::Bound;
use std::sync::Arc;

use proto::mounts::v1 as wire;

use super::NameCache;
use crate::error::Result;
use crate::state::State;
use crate::state::absorb::Found;
use crate::state::handles::Child;
use crate::state::node::{Link, NodeId};

const PAGE_ENTRIES_MAX: usize = 1000;

/// Entries in order of name, each with a reference, and the name after which the next page begins.
pub(crate) struct Page {
    pub(crate) entries: Vec<Child>,
    pub(crate) next: Option<String>,
}

/// The start of a page.
pub(crate) struct Cursor {
    pub(crate) directory: NodeId,
    pub(crate) after: String,
    /// The directory's count of evictions at the first page.
    pub(crate) evictions: u64,
}

impl NameCache {
    /// Loads one more page of a directory into a trusted cache.
    pub(super) async fn probe(&self, directory: NodeId) -> Result<()> {
        let cursor = {
            let tree = &mut self.context.working_state()?.tree;
            let entries = tree.directory(directory)?;
            let after = std::mem::take(&mut entries.probe.after);
            let evictions = if after.is_empty() { entries.evictions } else { entries.probe.evictions };
            Cursor { directory, after, evictions }
        };
        let evictions = cursor.evictions;
        let page = self.next_page(cursor).await?;
        let state = &mut *self.context.state();
        release_page(state, page.entries);
        let probe = &mut state.tree.directory(directory)?.probe;
        probe.after = page.next.unwrap_or_default();
        probe.evictions = evictions;
        Ok(())
    }

    pub(crate) async fn is_empty_directory(&self, directory: NodeId) -> Result<bool> {
        let evictions = self.context.working_state()?.tree.directory(directory)?.evictions;
        let mut after = Some(String::new());
        while let Some(name) = after {
            let Page { entries, next } = self.next_page(Cursor { directory, after: name, evictions }).await?;
            if !entries.is_empty() {
                release_page(&mut self.context.state(), entries);
                return Ok(false);
            }
            after = next;
        }
        Ok(true)
    }

    pub(crate) async fn next_page(&self, cursor: Cursor) -> Result<Page> {
        let Cursor { directory, ref after, evictions } = cursor;
        let loading = Arc::clone(&self.context.working_state()?.tree.directory(directory)?.loading);
        let _loading = if self.context.policy(directory).trusts_cache() { Some(loading.lock().await) } else { None };
        loop {
            let (request, asked) = {
                let mut state = self.context.working_state()?;
                let is_trusted = state.tree.policy(directory).trusts_cache();
                let node = state.tree.node(directory)?;
                if node.link == Link::Removed || (is_trusted && node.directory()?.is_complete) {
                    return take_page(&mut state, directory, after, None);
                }
                let request =
                    wire::ReadDirectoryRequest { after: after.clone(), ..self.servers.listing_request(node.number) };
                (request, state.tree.begin_request(self.context.now()))
            };
            let reply = self.servers.call(|| self.servers.client.mounts().read_directory(request.clone())).await?;
            let mut state = self.context.working_state()?;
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

pub(crate) fn release_page(state: &mut State, page: Vec<Child>) {
    page.into_iter().for_each(|child| state.tree.release_to_cache(child.id));
}
