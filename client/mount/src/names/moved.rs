//! Keeps the kernel's cached names from deciding a call after another client has moved their nodes (P2).
//!
//! The kernel answers a `rename` itself if both names lead to one node, and a call names its directory only by its
//! node. The mount cannot tell a cached path from a working directory or a descriptor, which rightly follow a move. It
//! therefore refuses a call only while the kernel may use the outdated name, and removes that name first. The kernel's
//! repetition of the call then succeeds in either case.

use std::time::Duration;

use proto::mounts::v1 as wire;

use super::NameCache;
use crate::error::{Errno, Error, Result};
use crate::servers::refresh::FetchedEntry;
use crate::state::State;
use crate::state::node::{CachedName, EntryName, Location, NodeId};
use crate::state::tree::DEPTH_MAX;

/// The kernel cannot drop a name while the waiting call has locked its directory. It does so right after the reply.
const FORGET_WAIT_MAX: Duration = Duration::from_millis(250);
const OUTDATED_NAME: Error = Error::new(Errno::STALE, "the kernel has cached a name that another client has changed");

/// A name that the kernel may use for a node.
struct Alias {
    id: NodeId,
    name: CachedName,
}

/// The kernel's path to a directory.
struct CachedPath {
    /// The names that the mount's cache cannot confirm.
    doubtful: Vec<Alias>,
    /// Whether the tree has the same path.
    is_as_in_tree: bool,
}

impl NameCache {
    /// Like [`NameCache::find`], but returns no node that the kernel may still reach through a name that it has lost.
    pub(crate) async fn find_for_kernel(&self, entry: &EntryName) -> Result<Option<NodeId>> {
        let begun = self.context.now();
        let Some(id) = self.find(entry.parent, &entry.name).await? else { return Ok(None) };
        let names = {
            let state = &mut *self.context.working_state()?;
            let node = state.tree.node(id)?;
            let mut names: Vec<_> = node.cached_names.iter().filter(|it| it.entry != *entry).cloned().collect();
            // Between two directories, the kernel moves its entry of a directory, or else repeats the call by itself.
            let is_file = node.file().is_ok();
            names.retain(|name| is_file || name.entry.parent == entry.parent);
            // The names of a hard-linked file are not cached, and need no second request.
            names.retain(|it| it.is_valid(begun) || state.tree.child(it.entry.parent, &it.entry.name) != Ok(Some(id)));
            names
        };
        if names.is_empty() {
            return Ok(Some(id));
        }
        let aliases = names.into_iter().map(|name| Alias { id, name }).collect();
        let outdated = Box::pin(self.keep_outdated(aliases)).await?;
        if !outdated.is_empty() && !disown_if_idle(&mut *self.context.working_state()?, id) {
            let is_repetition = self.is_contended(entry.parent, &entry.name);
            let refusal = Box::pin(self.forget_aliases(outdated)).await;
            if !is_repetition {
                return Err(refusal);
            }
        }
        Box::pin(self.find(entry.parent, &entry.name)).await
    }

    /// Call this before the file `id` is opened, or is changed without a handle. If the file needs a lookup too, one
    /// request usually serves both, and the result is for [`NameCache::revalidate`].
    pub(crate) async fn check_cached_path_of_file(
        &self,
        id: NodeId,
        with_content: bool,
    ) -> Result<Option<FetchedEntry>> {
        let (entry, needs_both) = {
            let state = &mut *self.context.working_state()?;
            let is_trusted = state.tree.policy(id).trusts_cache();
            let node = state.tree.node(id)?;
            let Some(entry) = node.cached_names.last().map(|name| name.entry.clone()) else { return Ok(None) };
            let needs_both = !is_trusted
                && node.is_first_name(entry.parent, &entry.name)
                && self.cached_path(state, entry.parent).is_some_and(|it| it.is_as_in_tree && !it.doubtful.is_empty());
            (entry, needs_both)
        };
        if needs_both
            && let Ok(Some(fetched)) =
                Box::pin(self.servers.fetch_entry_by_path(entry.parent, &entry.name, with_content)).await
        {
            return Ok(Some(fetched));
        }
        self.check_cached_path(entry.parent).await.map(|()| None)
    }

    /// Fails with `ESTALE` if the kernel may have reached `directory` through a name that is out of date.
    pub(crate) async fn check_cached_path(&self, directory: NodeId) -> Result<()> {
        self.context.confirm_policy(directory).await?;
        let (delegation, path) = {
            let state = &mut *self.context.working_state()?;
            (state.tree.delegation_of(directory), self.cached_path(state, directory))
        };
        let Some(path) = path else { return Ok(()) };
        if !path.doubtful.is_empty() {
            Box::pin(self.check_doubtful_names(directory, path)).await?;
        }
        self.context.working_state()?.tree.directory(directory)?.path_checked_under = delegation;
        Ok(())
    }

    fn cached_path(&self, state: &mut State, directory: NodeId) -> Option<CachedPath> {
        let mut doubtful = Vec::new();
        let mut is_as_in_tree = true;
        let mut id = directory;
        for _ in 0..DEPTH_MAX {
            let delegation = state.tree.delegation_of(id).filter(|_| self.context.is_policy_confirmed(state, id));
            let Ok(node) = state.tree.node(id) else { break };
            let is_checked = delegation.is_some() && node.directory().ok()?.path_checked_under == delegation;
            let Some(name) = node.cached_names.last().filter(|_| !is_checked).cloned() else { break };
            let parent = name.entry.parent;
            let is_linked = node.is_first_name(parent, &name.entry.name);
            let is_covered = delegation.is_some() && state.tree.delegation_of(parent) == delegation;
            is_as_in_tree &= is_linked;
            if name.until.is_some() && !(is_linked && is_covered) {
                doubtful.push(Alias { id, name });
            }
            id = parent;
        }
        Some(CachedPath { doubtful, is_as_in_tree })
    }

    async fn check_doubtful_names(&self, directory: NodeId, path: CachedPath) -> Result<()> {
        // One request confirms a whole path, unless the mounted directory itself has moved.
        let location = self.context.working_state()?.tree.location(directory).ok();
        if let Some(Location { number, place, path: whole }) =
            location.filter(|_| path.is_as_in_tree && path.doubtful.len() > 1)
            && let request = (wire::LookupRequest { path: whole.to_string(), ..self.servers.lookup_request(&place, 0) })
            && let Ok(reply) = self.servers.call(|| self.servers.client.mounts().lookup(request.clone())).await
            && reply.node.and_then(|node| node.inode).is_some_and(|inode| inode.number == number)
        {
            return Ok(());
        }
        let outdated = self.keep_outdated(path.doubtful).await?;
        if outdated.is_empty() { Ok(()) } else { Err(self.forget_aliases(outdated).await) }
    }

    /// Returns the aliases whose names no longer lead to their nodes.
    async fn keep_outdated(&self, aliases: Vec<Alias>) -> Result<Vec<Alias>> {
        let mut outdated = Vec::new();
        for alias in aliases {
            match self.find(alias.name.entry.parent, &alias.name.entry.name).await {
                Ok(Some(id)) if id == alias.id => {}
                Err(error) if !error.is_outdated() && error.errno != Errno::ACCESS => return Err(error),
                _ => outdated.push(alias),
            }
        }
        Ok(outdated)
    }

    /// Makes the kernel drop the aliases. Returns the error that makes it repeat the call.
    async fn forget_aliases(&self, aliases: Vec<Alias>) -> Error {
        let forgotten = self.context.kernel().forget_names(aliases.iter().map(|it| it.name.entry.clone()).collect());
        self.context.clock.timeout(FORGET_WAIT_MAX, forgotten).await;
        let state = &mut *self.context.state();
        for Alias { id, name } in aliases {
            state.tree.node(id).map(|node| node.drop_cached_name(&name.entry)).ok();
            self.mark_contended(name.entry);
        }
        OUTDATED_NAME
    }
}

/// Makes the next lookup create a new node for the file, if the old one has no state that the new one would lack.
fn disown_if_idle(state: &mut State, id: NodeId) -> bool {
    let is_queued = state.queue.has_node(id);
    let is_idle = state.tree.node(id).is_ok_and(|node| {
        let has_changes = is_queued || node.needs_saving() || node.changes_in_flight > 0;
        !has_changes && node.file().is_ok_and(|file| file.users == 0)
    });
    if is_idle {
        state.tree.disown(id);
    }
    is_idle
}
