//! Files and directories by path, and the status of the installation.

use std::collections::BTreeMap;
use std::time::Duration;

use common::error::Kind;
use common::ids::NodeId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::access_rule::stored;
use proto::metadata::MODIFIED_NANOS;
use proto::names::v1::{self as wire, ExistingDirectory};

use super::{Entry, ListOptions, NodeOrder, Pages, SearchOptions, SearchQuery};
use crate::client::Client;
use crate::error::Error;
use crate::routing::CallSpec;

impl Client {
    /// Returns the entry at `path`.
    ///
    /// # Errors
    /// `NotFound` if nothing is there, or if the caller is not allowed to see it.
    pub async fn stat(&self, path: &RemotePath) -> Result<Entry, Error> {
        let request = wire::StatRequest { path: path.to_string(), details: false };
        self.0.stat(request).await?.try_into()
    }

    /// Lists the directory `path` page by page; `/` lists the buckets that the caller may see.
    pub fn list(&self, path: &RemotePath, options: ListOptions) -> Pages {
        self.list_entries(path, options, false)
    }

    /// Like [`Client::list`], but also lists directory markers: the empty S3 objects whose keys end in a slash. A
    /// marker is a file in its directory, and can be copied and deleted like one.
    pub fn list_with_markers(&self, path: &RemotePath, options: ListOptions) -> Pages {
        self.list_entries(path, options, true)
    }

    pub(super) fn list_entries(&self, path: &RemotePath, options: ListOptions, markers: bool) -> Pages {
        self.list_pages(wire::ListRequest { markers, ..options.into_request(path) })
    }

    /// Finds the files below `path` that match `query`, page by page.
    pub fn search(&self, path: &RemotePath, query: SearchQuery) -> Pages {
        self.search_with(path, query, SearchOptions::default())
    }

    /// Creates a directory and its missing parents. An existing directory is not an error. If `metadata` is not empty,
    /// it replaces the directory's metadata.
    ///
    /// # Errors
    /// `Denied`, `Conflict` if a file has the path of the directory or of a parent, `Invalid` if the metadata is too
    /// large or uses a reserved key in a way that [`proto::metadata`] does not allow.
    pub async fn make_directory(&self, path: &RemotePath, metadata: BTreeMap<String, String>) -> Result<Entry, Error> {
        self.send_directory(path, metadata, ExistingDirectory::Replace).await
    }

    /// Like [`Client::make_directory`], but an existing directory keeps all its metadata. Use it for copies.
    ///
    /// # Errors
    /// The same as for [`Client::make_directory`].
    pub async fn ensure_directory(
        &self,
        path: &RemotePath,
        metadata: BTreeMap<String, String>,
    ) -> Result<Entry, Error> {
        self.write_directory(path, metadata, ExistingDirectory::Keep).await
    }

    /// Like [`Client::make_directory`], but an existing directory keeps the entries that `metadata` does not set. A
    /// mode also replaces the ACLs.
    ///
    /// # Errors
    /// The same as for [`Client::make_directory`].
    pub async fn update_directory(
        &self,
        path: &RemotePath,
        metadata: BTreeMap<String, String>,
    ) -> Result<Entry, Error> {
        self.write_directory(path, metadata, ExistingDirectory::Update).await
    }

    fn write_directory<'a>(
        &'a self,
        path: &'a RemotePath,
        metadata: BTreeMap<String, String>,
        existing: ExistingDirectory,
    ) -> BoxFuture<'a, Result<Entry, Error>> {
        Box::pin(async move {
            if metadata.is_empty() {
                return self.make_directory(path, metadata).await;
            }
            if self.0.has_new_level().await? {
                return self.send_directory(path, metadata, existing).await;
            }
            let metadata = match self.stat(path).await {
                Ok(found) if !found.is_file() => stored::of_existing_directory(existing, found.metadata, metadata),
                Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::Denied | Kind::Conflict) => {
                    return Err(error);
                }
                _ => metadata,
            };
            self.make_directory(path, metadata).await
        })
    }

    async fn send_directory(
        &self,
        path: &RemotePath,
        metadata: BTreeMap<String, String>,
        existing: ExistingDirectory,
    ) -> Result<Entry, Error> {
        let metadata = metadata.into_iter().collect();
        let request = wire::MakeDirectoryRequest { path: path.to_string(), metadata, existing: existing.into() };
        self.change("make directory", request).await?.try_into()
    }

    /// Sets the modification time of a directory, in nanoseconds since 1970, and keeps its other metadata. Adding or
    /// removing an entry changes that time again.
    ///
    /// # Errors
    /// `NotFound` if nothing is there, and those of [`Client::make_directory`].
    pub async fn set_directory_time(&self, path: &RemotePath, modified_nanos: i64) -> Result<(), Error> {
        self.stat(path).await?;
        self.update_directory(path, [(MODIFIED_NANOS.to_owned(), modified_nanos.to_string())].into()).await.map(drop)
    }

    /// Moves a file or directory within one bucket. With `replace`, an existing file at `to` is replaced. A file that
    /// has a [history](crate::versions) gets a new version number. A file that keeps an alias as its name keeps its S3
    /// key, so its new path may differ from `to`.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Conflict` if `to` exists, `Invalid` if `from` and `to` are in different buckets.
    pub async fn rename(&self, from: &RemotePath, to: &RemotePath, replace: bool) -> Result<Entry, Error> {
        let request = wire::RenameRequest { from: from.to_string(), to: to.to_string(), replace };
        self.change("rename", request).await?.try_into()
    }

    /// Admin: retires a drained or permanently lost cluster. The copies that it held are recreated in other clusters.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if the cluster still reports to the supernodes and is not drained.
    pub async fn retire_cluster(&self, name: &str) -> Result<(), Error> {
        let request = wire::RetireClusterRequest { name: name.to_owned() };
        let _: wire::RetireClusterReply = self.change("retire cluster", request).await?;
        Ok(())
    }

    /// Admin: pauses or resumes the repair of a cluster. With `accept_losses`, repair also proceeds after many nodes
    /// were lost at once.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Retry` if the cluster does not answer.
    pub async fn set_repair(&self, cluster: &str, paused: bool, accept_losses: bool) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            paused: Some(paused),
            accept_losses,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: lets a cluster reclaim space even though its nodes store chunks for which it never issued a write plan.
    /// Those chunks are kept.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn accept_unplanned(&self, cluster: &str) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            accept_unplanned: true,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: pauses or resumes the rebalancing of a cluster. Rebalancing moves copies from full disks to emptier ones.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn set_rebalance(&self, cluster: &str, paused: bool) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            rebalance_paused: Some(paused),
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: pauses or resumes the scrubbing of a cluster's disks. Resuming also starts a full scrub immediately.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn set_scrub(&self, cluster: &str, paused: bool) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            scrub_paused: Some(paused),
            scrub_now: !paused,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: pauses the repair of a cluster, and cancels all copy operations in progress.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn stop_repair(&self, cluster: &str) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            paused: Some(true),
            cancel_copies: true,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: pauses the rebalancing of a cluster, and cancels the moves in progress.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn stop_rebalance(&self, cluster: &str) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            rebalance_paused: Some(true),
            cancel_copies: true,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    /// Admin: cancels a requested full scrub. Periodic scrubbing is not affected.
    ///
    /// # Errors
    /// The same as for [`Client::set_repair`].
    pub async fn stop_scrub(&self, cluster: &str) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            scrub_cancel: true,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    async fn send_repair_request(&self, request: wire::SetRepairRequest) -> Result<(), Error> {
        let spec =
            CallSpec { server_wait: Duration::from_secs(10), ..CallSpec::leader("set repair", self.0.supernodes()) };
        let _: wire::SetRepairReply = self.change_with(spec, request).await?;
        Ok(())
    }

    /// Admin: sends `order` for `node` to a cluster, or to the group `supernodes`. With `dry_run`, only checks whether
    /// the order would be refused. Returns once the order is committed, with a description of any changes to votes and
    /// leadership. [`Client::status`] shows the progress.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if the cluster still needs the node, `Retry` if the cluster does not answer.
    pub async fn order_node(
        &self,
        cluster: &str,
        node: NodeId,
        order: NodeOrder,
        dry_run: bool,
    ) -> Result<String, Error> {
        let request = wire::OrderNodeRequest {
            cluster: cluster.to_owned(),
            node_id: node.get(),
            dry_run,
            ..order.into_request()
        };
        let spec =
            CallSpec { server_wait: Duration::from_secs(10), ..CallSpec::leader("order node", self.0.supernodes()) };
        let reply: wire::OrderNodeReply = self.change_with(spec, request).await?;
        Ok(reply.plan)
    }
}
