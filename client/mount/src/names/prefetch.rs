//! Reads small files and directories ahead, while a program walks a tree in order of name.
//!
//! The client sends concurrent lookups in one request, which costs much less than one request per file. This needs a
//! trusted cache, because each `open` has to ask the supernodes otherwise.

use std::ops::Bound;
use std::sync::Arc;

use common::ids::VersionId;

use super::{NameCache, Prefetched};
use crate::attributes::Kind;
use crate::data::base::Base;
use crate::error::Result;
use crate::servers::Servers;
use crate::state::State;
use crate::state::node::{Location, NodeId};

const FILE_BYTES_MAX: u64 = 128 << 10;
/// How many entries of the directory are read ahead after a miss, and how many hits move the window.
const STEP_ENTRIES: usize = 32;
/// How many files are read ahead across directories, for a program that uses those that were read ahead.
const WINDOW_FILES: usize = 3 * STEP_ENTRIES;
/// How many files stay in memory although no program has opened them (P10).
const UNREAD_FILES_MAX: usize = WINDOW_FILES + STEP_ENTRIES;
/// How many of the directories after an opened one are listed ahead.
const WINDOW_DIRECTORIES: usize = 24;

impl NameCache {
    /// Call this when a directory is opened.
    pub(crate) fn prefetch_directories(self: &Arc<Self>, state: &mut State, id: NodeId) -> Result<()> {
        let parent = state.tree.node(id)?.parent;
        if id == NodeId::ROOT || !state.tree.directory(parent)?.was_listed {
            return Ok(());
        }
        for id in next_in_walk(state, id, Kind::Directory, WINDOW_DIRECTORIES) {
            let directory = state.tree.directory(id)?;
            if !directory.is_complete && directory.probe.misses == 0 {
                directory.probe.misses = 1;
                let names = Arc::clone(self);
                self.context.tasks.spawn_detached(Box::pin(async move { drop(names.probe(id).await) }));
            }
        }
        Ok(())
    }

    /// Call this before the first byte of a file is read.
    pub(crate) fn prefetch_files(self: &Arc<Self>, state: &mut State, id: NodeId) -> Result<()> {
        let Prefetched { files, hits } = &mut *self.prefetched.lock();
        let mut next = siblings_after_miss(&self.servers, state, id)?;
        if files.contains(&id) {
            *hits += 1;
            if hits.is_multiple_of(STEP_ENTRIES) {
                next.extend(next_in_walk(state, id, Kind::File, WINDOW_FILES));
            }
        }
        let mut fetches = Vec::new();
        for id in next {
            if let Some(base) = stored_base(state, id).filter(|it| it.size <= FILE_BYTES_MAX)
                && needs_request(&self.servers, state, id, &base)
            {
                fetches.push(Arc::clone(self).prefetch(base, state.tree.location(id)?));
                files.retain(|other| *other != id);
                files.push_back(id);
            }
        }
        for id in files.drain(..files.len().saturating_sub(UNREAD_FILES_MAX)) {
            state.tree.file(id).into_iter().filter(|file| file.users == 0).for_each(|file| file.content().base.close());
        }
        if !fetches.is_empty() {
            self.context.tasks.spawn_detached(Box::pin(async { drop(futures::future::join_all(fetches).await) }));
        }
        Ok(())
    }

    /// A failure is left for the program's own read to report.
    async fn prefetch(self: Arc<Self>, base: Arc<Base>, at: Location) -> Option<()> {
        let _opening = base.opening.try_lock().ok()?;
        let permit = self.servers.reserve_base_memory(base.size)?;
        let reader = match self.servers.open_leased(&base, &at).await {
            Some(reader) => reader,
            None => self.servers.client.open_reader(&at.path, Some(VersionId::new(base.version))).await.ok()?,
        };
        base.keep_bytes(
            reader.with_cache(&self.servers.cache).read_parts(0, base.size).await.ok()?.concat().into(),
            permit,
        );
        Some(())
    }
}

fn next_in_walk(state: &State, id: NodeId, kind: Kind, count: usize) -> Vec<NodeId> {
    state.tree.walk_after(id).filter(|(_, node)| node.kind == kind).map(|(id, _)| id).take(count).collect()
}

/// Records a read of the file. Returns the next entries if it needs a request, and the previous file was read last.
fn siblings_after_miss(servers: &Servers, state: &mut State, id: NodeId) -> Result<Vec<NodeId>> {
    let node = state.tree.node(id)?;
    let parent = node.parent;
    let name = node.place.name.clone();
    let base = Arc::clone(&node.file()?.content().base);
    let is_miss = needs_request(servers, state, id, &base);
    let directory = state.tree.directory(parent)?;
    let last_read = directory.last_read.replace(id);
    if !is_miss {
        return Ok(Vec::new());
    }
    let entries = |from, to| directory.children.range::<str, _>((from, to)).map(|(_, id)| *id);
    let before: Vec<_> = entries(Bound::Unbounded, Bound::Excluded(&*name)).rev().take(STEP_ENTRIES).collect();
    let after = entries(Bound::Excluded(&*name), Bound::Unbounded).take(STEP_ENTRIES).collect();
    let is_in_order = before.into_iter().find(|id| stored_base(state, *id).is_some()) == last_read;
    Ok(if is_in_order { after } else { Vec::new() })
}

fn needs_request(servers: &Servers, state: &mut State, id: NodeId, base: &Base) -> bool {
    !base.is_fetched() && servers.find_delegated(state, id, base).is_none()
}

/// The base of a regular file that is not empty and has no unpublished changes.
fn stored_base(state: &mut State, id: NodeId) -> Option<Arc<Base>> {
    let file = state.tree.node(id).ok().filter(|node| node.kind == Kind::File)?.file().ok()?;
    (file.content().size > 0 && !file.has_unpublished_changes()).then(|| Arc::clone(&file.content().base))
}
