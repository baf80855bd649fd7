//! `lookup`, `forget` and `stat`.

use std::time::Duration;

use common::path::COMPONENT_BYTES_MAX;

use crate::attributes::Attributes;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::node::{Body, Entry, EntryName, Link, NodeId};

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
        let may_be_repetition = self.names.has_contended_names();
        let was_contended = self.names.is_contended(parent, name);
        let entry = EntryName::new(parent, name);
        let found = loop {
            self.context.wait_for_withdrawal(&entry).await?;
            let found = self.names.find_for_kernel(&entry).await?;
            // No program waits for a release, so the withdrawal can begin during the lookup of a retry.
            if !self.context.state().tree.withdrawals.contains(&entry) {
                break found;
            }
        };
        let Some(id) = found else { return Ok(None) };
        let state = &mut *self.context.working_state()?;
        // An outage must not use up the period in which the kernel repeats its call.
        if was_contended && !self.names.is_contended(parent, name) {
            self.names.mark_contended(entry.clone());
        }
        let mut attributes = state.tree.attributes(id, self.context.now())?;
        let is_contended = self.names.is_contended(parent, name);
        if is_contended || (may_be_repetition && state.tree.node(id)?.has_only_stale_content()) {
            attributes.valid_for = Duration::ZERO;
        }
        // A refused call may have come through any name of a linked file. Its repetition must revalidate that one.
        let node = state.tree.node(id)?;
        if attributes.links > 1 && (is_contended || self.names.is_contended(node.parent, &node.place.name)) {
            state.tree.make_first(id, &entry)?;
        }
        let node = state.tree.node(id)?;
        if node.is_first_name(parent, name) {
            node.is_uncached = attributes.valid_for.is_zero();
        }
        state.tree.hold_for_kernel(id, entry, attributes.valid_for, self.context.now());
        Ok(Some(Entry { id, attributes }))
    }

    /// Gives back `count` references to a node.
    pub fn forget(&self, id: NodeId, count: u64) {
        self.context.state().tree.release(id, count);
    }

    /// The attributes of a node. Fails with `ESTALE` if it is no longer at its name, and nobody has it open.
    pub async fn attributes(&self, id: NodeId) -> Result<Attributes> {
        if !self.context.working_state()?.tree.node(id)?.has_unpublished_content() {
            self.context.confirm_policy(id).await?;
        }
        let refresh = {
            let mut state = self.context.working_state()?;
            let policy = state.tree.policy(id);
            let node = state.tree.node(id)?;
            let is_local = policy.trusts_cache() || node.link == Link::Removed || node.has_unpublished_content();
            let is_fresh = is_local || node.changes_in_flight > 0 || self.context.now() < node.fresh_until;
            match &node.body {
                _ if is_fresh => None,
                Body::Directory(_) => Some(Refresh::Directory),
                Body::File(file) if file.users > 0 => Some(Refresh::OpenFile),
                Body::File(_) => (node.link == Link::Linked).then(|| Refresh::File(node.entry_name())),
            }
        };
        match refresh {
            Some(Refresh::Directory) => drop(self.servers.refresh_in_place(id).await?),
            Some(Refresh::OpenFile) => self.servers.refresh_file(id).await?,
            Some(Refresh::File(entry)) => match self.names.find(entry.parent, &entry.name).await {
                // The directory is gone.
                Err(Error { errno: Errno::STALE, .. }) => {
                    self.context.state().tree.drop_name(entry.parent, &entry.name)
                }
                fetched => drop(fetched?),
            },
            None => {}
        }
        let state = &mut *self.context.working_state()?;
        let node = state.tree.node(id)?;
        if node.link == Link::Detached && !node.is_uncached && node.file().is_ok_and(|file| file.users == 0) {
            return Err(self.names.refuse_node_as_stale(state, id, Error::DISPLACED));
        }
        state.tree.attributes(id, self.context.now())
    }
}
