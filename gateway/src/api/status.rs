//! The status of the installation.

use serde::Serialize;
use utoipa::ToSchema;

use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;

/// The document of `dbfs status --json`. The manual's JSON reference lists its fields.
#[derive(Serialize, ToSchema)]
#[schema(value_type = Object)]
pub(super) struct Status(serde_json::Value);

/// Shows health, leaders, nodes, gateways, space, repair and replication. Only administrators see all details.
#[utoipa::path(get, path = "/api/v1/status", tag = "cluster",
    responses((status = OK, description = "The status, whatever the health", body = Status)))]
pub(super) async fn get_status(caller: Caller) -> Result<Json<Status>, Problem> {
    Ok(Json(Status(caller.report().await?.to_json(&[]))))
}
