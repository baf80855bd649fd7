//! Lets parallel uploads and copies wait for their directories.
//!
//! Invariant (P9): nothing is stored in a new directory before that has its attributes. Otherwise the supernodes would
//! create it as a parent, with those that it inherits. If a directory fails, so does everything below it.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::path::RemotePath;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use tokio::sync::watch;

use crate::output::failure::Failure;

/// The directories that are pending or have failed. Each channel says whether its directory was created.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectoryOrder(Arc<Mutex<BTreeMap<RemotePath, watch::Receiver<bool>>>>);

/// The place of one entry in the order.
#[derive(Debug, Default)]
pub(crate) struct Turn {
    order: DirectoryOrder,
    parent: Option<(RemotePath, watch::Receiver<bool>)>,
    /// Set for a directory.
    own: Option<(RemotePath, watch::Sender<bool>)>,
}

impl DirectoryOrder {
    /// Call this for each directory before its content.
    pub(crate) fn add(&self, path: &RemotePath, is_directory: bool) -> Turn {
        let mut pending = self.0.lock();
        let mut ancestors =
            std::iter::successors(path.parent(), RemotePath::parent).take_while(|_| !pending.is_empty());
        let parent = ancestors.find_map(|above| pending.get(&above).map(|created| (above.clone(), created.clone())));
        let own = is_directory.then(|| {
            let (sender, receiver) = watch::channel(false);
            pending.insert(path.clone(), receiver);
            (path.clone(), sender)
        });
        Turn { order: self.clone(), parent, own }
    }
}

impl Turn {
    /// Waits until the entry's directory exists.
    pub(crate) async fn wait(&mut self) -> Result<(), Failure> {
        let Some((path, created)) = &mut self.parent else { return Ok(()) };
        if created.wait_for(|is_created| *is_created).await.is_err() {
            let message = format!("its directory {path} was not created");
            return Err(Failure::of(ErrorCode::Partial, message));
        }
        Ok(())
    }

    /// Runs `work`, which stores the entry, once its directory exists.
    pub(crate) async fn run<T>(mut self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.wait().await?;
        let result = work.await?;
        if let Some((path, created)) = self.own {
            self.order.0.lock().remove(&path);
            created.send_replace(true);
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn entry_waits_for_its_directory_and_fails_with_it() {
        let order = DirectoryOrder::default();
        let add = |path: &str, is_directory| order.add(&path.parse().unwrap(), is_directory);
        let created = add("/b/created", true);
        let failed = add("/b/failed", true);
        let mut waiting = add("/b/created/implied/file", false);
        assert!(waiting.wait().now_or_never().is_none());
        created.run(async { Ok(()) }).now_or_never().unwrap().unwrap();
        assert!(waiting.wait().now_or_never().unwrap().is_ok());
        drop(failed);
        assert!(add("/b/failed/file", false).wait().now_or_never().unwrap().is_err());
    }
}
