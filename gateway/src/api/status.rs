//! The status of the installation, and the draining of its servers.

use client::health::{self, StatusDocument};
use client::names::{NodeInfo, NodeOrder};
use common::ids::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::{IntoParams, ToSchema};

use crate::auth::{Caller, WithoutQuorum};
use crate::extract::{Json, Path};
use crate::problem::Problem;

/// The document of `dbfs status --json`, with `findings` and `supernodes`.
#[derive(Serialize, ToSchema)]
pub(super) struct Status {
    #[serde(flatten)]
    #[schema(inline)]
    document: StatusDocument,
    /// The problems, each with its remedy.
    findings: Vec<health::Problem>,
    /// The members of `names`, in the form of nodes.
    supernodes: Vec<NodeInfo>,
}

/// Shows health, leaders, nodes, gateways, space, repair and replication. Only administrators see all details. With a
/// token or the session cookie, it also works while the supernodes have no quorum.
#[utoipa::path(get, path = "/api/v1/status", tag = "cluster",
    responses((status = OK, description = "The status, whatever the health", body = Status)))]
pub(super) async fn get_status(WithoutQuorum(client): WithoutQuorum) -> Result<Json<Value>, Problem> {
    let report = client.monitoring().report().await?;
    let supernodes = report.names.members.iter().map(NodeInfo::of_supernode).collect();
    Ok(Json(json!(Status { findings: report.problems(), supernodes, document: report.into() })))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct NodePlace {
    /// The name of a cluster, or `supernodes`.
    cluster: String,
    /// The node's number: `node` in the status.
    #[param(format = "uint64")]
    node: u64,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeChange {
    /// True moves the node's chunks, vote and leadership to other nodes. False returns the node to service.
    drain: bool,
    /// Only checks the change.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct NodePlan {
    /// How voters and leadership change; empty if they do not.
    plan: String,
}

/// Begins or cancels the drain of a node or a supernode (admin). The status shows the progress.
#[utoipa::path(patch, path = "/api/v1/clusters/{cluster}/nodes/{node}", tag = "cluster", params(NodePlace),
    request_body = NodeChange, responses((status = OK, description = "The order is accepted", body = NodePlan)))]
pub(super) async fn change_node(
    caller: Caller,
    Path(place): Path<NodePlace>,
    Json(change): Json<NodeChange>,
) -> Result<Json<NodePlan>, Problem> {
    let order = if change.drain { NodeOrder::Drain(None) } else { NodeOrder::Undrain(None) };
    let plan = caller.clusters().order_node(&place.cluster, NodeId::new(place.node), order, change.dry_run).await?;
    Ok(Json(NodePlan { plan }))
}
