//! The calls that administer clusters and their nodes.

use std::time::Duration;

use common::ids::NodeId;
use proto::names::v1 as wire;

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

    /// Admin: pauses or resumes the repair of a cluster. With `accept_losses`, repair also proceeds after many nodes
    /// were lost at once.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Retry` if the cluster does not answer.
    pub async fn set_repair(self, cluster: &str, paused: bool, accept_losses: bool) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn accept_unplanned(self, cluster: &str) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn set_rebalance(self, cluster: &str, paused: bool) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn set_scrub(self, cluster: &str, paused: bool) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn stop_repair(self, cluster: &str) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn stop_rebalance(self, cluster: &str) -> Result<(), Error> {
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
    /// The same as for [`Clusters::set_repair`].
    pub async fn stop_scrub(self, cluster: &str) -> Result<(), Error> {
        self.send_repair_request(wire::SetRepairRequest {
            cluster: cluster.to_owned(),
            scrub_cancel: true,
            ..wire::SetRepairRequest::default()
        })
        .await
    }

    async fn send_repair_request(self, request: wire::SetRepairRequest) -> Result<(), Error> {
        let spec =
            CallSpec { server_wait: Duration::from_secs(10), ..CallSpec::leader("set repair", self.0.0.supernodes()) };
        let _: wire::SetRepairReply = self.0.change_with(spec, request).await?;
        Ok(())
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
