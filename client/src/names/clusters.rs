//! The calls that administer clusters and their nodes.

use std::time::Duration;

use common::ids::NodeId;
use proto::names::v1 as wire;
use proto::replication::v1::SetClusterSiteRequest;

use super::NodeOrder;
use crate::error::Error;
use crate::handles::Clusters;
use crate::routing::CallSpec;

impl Clusters<'_> {
    /// Admin: retires a drained or permanently lost cluster. The copies that it held are recreated in other clusters.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if the cluster still reports to the supernodes and is not drained.
    pub async fn retire(self, name: &str) -> Result<(), Error> {
        let request = wire::RetireClusterRequest { name: name.to_owned() };
        let _: wire::RetireClusterReply = self.0.change("retire cluster", request).await?;
        Ok(())
    }

    /// Admin: sets the site of a cluster, or clears it if `site` is empty. With `dry_run`, only checks the request.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid`; `E_NOT_ENOUGH_CLUSTERS` if the place of a bucket needs the present site.
    pub async fn set_site(self, name: &str, site: &str, dry_run: bool) -> Result<(), Error> {
        self.0.0.require_new_level("commands that set a site").await?;
        let request = SetClusterSiteRequest { cluster: name.to_owned(), site: site.to_owned(), dry_run };
        self.0.change("set site", request).await.map(drop)
    }

    /// Admin: starts, pauses or stops the repair, the rebalancing or the scrubbing of a cluster. See `names.proto` for
    /// the fields of `request`.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Retry` if the cluster does not answer.
    pub async fn set_repair(self, request: wire::SetRepairRequest) -> Result<(), Error> {
        let spec =
            CallSpec { server_wait: Duration::from_secs(10), ..CallSpec::leader("set repair", self.0.0.supernodes()) };
        self.0.change_with(spec, request).await.map(drop)
    }

    /// Admin: sends `order` for `node` to a cluster, or to the group `supernodes`. With `dry_run`, only checks whether
    /// the order would be refused. Returns once the order is committed, with a description of any changes to votes and
    /// leadership. [`crate::handles::Monitoring::status`] shows the progress.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if the cluster still needs the node, `Retry` if the cluster does not answer.
    pub async fn order_node(
        self,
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
            CallSpec { server_wait: Duration::from_secs(10), ..CallSpec::leader("order node", self.0.0.supernodes()) };
        let reply: wire::OrderNodeReply = self.0.change_with(spec, request).await?;
        Ok(reply.plan)
    }
}
