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

impl NameCache {
    /// Asks the supernodes about every file in a trusted cache. Skips those that they refuse to show.
    pub(crate) async fn check_losses(&self) {
        let mut unchecked = Unchecked::new();
        let mut directories = BTreeSet::new();
        {
            let tree = &mut self.context.state().tree;
            for id in tree.trusted_files() {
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
            return;
        }
        // The other files have moved, and the moves may still be queued.
        self.context.drain().await.ok();
        for file in unchecked.into_values() {
            self.check_moved_file(&file).await.ok();
        }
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

    async fn check_moved_file(&self, file: &CachedFile) -> Result<()> {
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
