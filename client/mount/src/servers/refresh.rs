//! Brings the nodes of the tree up to date from the supernodes. `state/absorb.rs` decides what a reply changes.

use std::sync::Arc;

use proto::mounts::v1 as wire;
use proto::names::v1::ResolveReply;

use super::Servers;
use crate::data::base::lasting_digest;
use crate::error::{Errno, Error, Result};
use crate::state::absorb::{Asked, Found};
use crate::state::node::NodeId;

/// The supernodes' answer about a name.
pub(crate) struct FetchedEntry {
    pub(crate) id: Option<NodeId>,
    pub(crate) content: Option<ResolveReply>,
    /// See `Base::digest`. Empty if there is no file.
    pub(crate) digest: Vec<u8>,
}

impl Servers {
    /// Asks the supernodes for an entry.
    pub(crate) async fn fetch_entry(&self, parent: NodeId, name: &str, with_content: bool) -> Result<FetchedEntry> {
        loop {
            let (place, asked) = {
                let tree = &mut self.context.working_state()?.tree;
                (tree.place(parent, name)?, tree.begin_request(self.context.now()))
            };
            let request = wire::LookupRequest { with_content, ..self.lookup_request(&place, 0) };
            let known = self.base_at(parent, name);
            let reply = self.call(|| self.look_up(request.clone(), known.as_deref())).await?;
            if let Some(fetched) = self.absorb_entry(parent, name, reply, asked)? {
                return Ok(fetched);
            }
        }
    }

    /// Like [`Servers::fetch_entry`], but asks for the entry by its whole path. Returns `None` unless that path still
    /// leads to it through `parent`.
    pub(crate) async fn fetch_entry_by_path(
        &self,
        parent: NodeId,
        name: &str,
        with_content: bool,
    ) -> Result<Option<FetchedEntry>> {
        let (request, asked) = {
            let tree = &mut self.context.working_state()?.tree;
            let path = tree.path(parent, name)?.to_string();
            let request =
                wire::LookupRequest { path, with_content, ..self.lookup_request(&tree.place(parent, name)?, 0) };
            (request, tree.begin_request(self.context.now()))
        };
        let known = self.base_at(parent, name);
        let reply = self.call(|| self.look_up(request.clone(), known.as_deref())).await?;
        if reply.place == request.place { self.absorb_entry(parent, name, reply, asked) } else { Ok(None) }
    }

    /// Returns `None` if the reply is older than a local change.
    fn absorb_entry(
        &self,
        parent: NodeId,
        name: &str,
        reply: wire::LookupReply,
        asked: Asked,
    ) -> Result<Option<FetchedEntry>> {
        let state = &mut *self.context.working_state()?;
        state.budgets.follow_changes(reply.quota_changes);
        let tree = &mut state.tree;
        if tree.is_outdated(parent, asked)? {
            return Ok(None);
        }
        let entry = reply.node.as_ref().and_then(|node| node.entry.as_ref());
        let digest = entry.map(lasting_digest).unwrap_or_default().to_vec();
        let id = tree.absorb(parent, name, reply.node.map(Found::from), asked)?;
        Ok(Some(FetchedEntry { id, content: reply.content, digest }))
    }

    /// Updates a node from the supernodes, even if it is open. Returns false if a local change has overtaken the reply.
    pub(crate) async fn refresh_in_place(&self, id: NodeId) -> Result<bool> {
        let (request, asked) = {
            let tree = &mut self.context.working_state()?.tree;
            let node = tree.node(id)?;
            let number = if node.file().is_ok() { node.number } else { 0 };
            (self.lookup_request(&node.address(), number), tree.begin_request(self.context.now()))
        };
        let found = self.call(|| self.client.mounts().lookup(request.clone())).await?.node.ok_or(Error::DISPLACED)?;
        self.context.working_state()?.tree.absorb_in_place(id, found.into(), asked)
    }

    /// Finds a file by its number. Updates its location, and its content as far as an open file may change.
    pub(crate) async fn refresh_file(&self, id: NodeId) -> Result<()> {
        let (location, asked) = {
            let tree = &self.context.working_state()?.tree;
            (tree.location(id)?, tree.begin_request(self.context.now()))
        };
        let reply = match self.ask_for_file(&location, false).await {
            // The directory is gone.
            Err(Error { errno: Errno::STALE, .. }) => Default::default(),
            reply => reply?,
        };
        let tree = &mut self.context.working_state()?.tree;
        let before = Arc::clone(&tree.file(id)?.content().base);
        tree.absorb_by_number(id, reply, asked)?;
        let after = &tree.file(id)?.content().base;
        // The kernel drops its pages by itself only if the size changes.
        if after.size == before.size && after.digest != before.digest {
            drop(self.context.kernel().forget_content(id));
        }
        Ok(())
    }

    /// Resolves the stored content of the file. An inline file then stays readable, whatever becomes of its version.
    pub(crate) async fn open_reader(&self, id: NodeId) -> Result<()> {
        let (base, location) = {
            let tree = &mut self.context.working_state()?.tree;
            let content = tree.file(id)?.content();
            if content.base.is_fetched() || !content.uses_base() {
                return Ok(());
            }
            (Arc::clone(&content.base), tree.location(id)?)
        };
        self.open_base(&base, &location).await.map(drop)
    }
}
