//! Finds the cached files whose content has become lost or readable. No recall tells the holder of a lease (P14).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::mounts::v1 as wire;

use super::NameCache;
use crate::data::base::Base;
use crate::error::Result;
use crate::state::node::NodeId;

struct CachedFile {
    id: NodeId,
    /// The base from before the request, because a reply says nothing about a later one.
    base: Arc<Base>,
}

/// The files that remain to be checked, by inode number.
type Unchecked = BTreeMap<u64, CachedFile>;

/// Decides which files are checked after a renewal.
pub(crate) struct LossChecks {
    /// The `RegisterReply.loss_changes` for which the last check of all files began.
    loss_changes: u64,
    /// The files whose last check has failed.
    pub(crate) failed: Vec<NodeId>,
}

impl LossChecks {
    pub(crate) const fn new(loss_changes: u64) -> Self {
        Self { loss_changes, failed: Vec::new() }
    }

    /// All `cached` files if the `reported` count has changed, and otherwise those whose check has failed.
    pub(crate) fn take_due(&mut self, reported: u64, cached: impl FnOnce() -> Vec<NodeId>) -> Vec<NodeId> {
        let failed = std::mem::take(&mut self.failed);
        if std::mem::replace(&mut self.loss_changes, reported) == reported { failed } else { cached() }
    }
}

impl NameCache {
    /// Asks the supernodes whether `files` are lost. Returns those whose request has failed.
    pub(crate) async fn check_losses(&self, files: Vec<NodeId>) -> Vec<NodeId> {
        let mut unchecked = Unchecked::new();
        let mut directories = BTreeSet::new();
        {
            let tree = &mut self.context.state().tree;
            for id in files {
                let Ok(node) = tree.node(id) else { continue };
                let Ok(base) = node.file().map(|file| Arc::clone(&file.content().base)) else { continue };
                directories.insert(node.place.directory);
                unchecked.insert(node.number, CachedFile { id, base });
            }
        }
        for directory in directories {
            self.check_directory(directory, &mut unchecked).await.ok();
        }
        if unchecked.is_empty() {
            return Vec::new();
        }
        // The listings of the other files have failed, or those files have moved. The moves may still be queued.
        self.context.drain().await.ok();
        let mut failed = Vec::new();
        for file in unchecked.into_values() {
            if self.check_file(&file).await.is_err_and(|error| !error.is_outdated()) {
                failed.push(file.id);
            }
        }
        failed
    }

    async fn check_directory(&self, directory: u64, unchecked: &mut Unchecked) -> Result<()> {
        let mut request = self.servers.listing_request(directory);
        loop {
            let reply = self.servers.call(|| self.servers.client.mounts().read_directory(request.clone())).await?;
            for node in reply.nodes {
                if let Some(file) = node.inode.and_then(|inode| unchecked.remove(&inode.number)) {
                    self.record_loss(&file, node);
                }
            }
            if reply.next.is_empty() {
                return Ok(());
            }
            request.after = reply.next;
        }
    }

    async fn check_file(&self, file: &CachedFile) -> Result<()> {
        let location = self.context.working_state()?.tree.location(file.id)?;
        if let Some(node) = self.servers.ask_for_file(&location, false).await?.node {
            self.record_loss(file, node);
        }
        Ok(())
    }

    fn record_loss(&self, file: &CachedFile, stored: wire::Node) {
        let stored = Base::of_entry(&stored.entry.unwrap_or_default(), stored.inode.unwrap_or_default());
        if file.base.follow_loss(&stored) {
            drop(self.context.kernel().forget_content(file.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_check_is_repeated_although_the_count_is_unchanged() {
        let cached = || vec![NodeId(2), NodeId(3)];
        let mut checks = LossChecks::new(0);
        assert!(checks.take_due(0, cached).is_empty());
        assert_eq!(checks.take_due(1, cached), cached());
        checks.failed = vec![NodeId(3)];
        assert_eq!(checks.take_due(1, cached), [NodeId(3)]);
        assert!(checks.take_due(1, cached).is_empty());
    }
}
