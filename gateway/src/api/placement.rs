//! The locations of a file's chunks.

use client::download::Placement;
use serde::Deserialize;
use utoipa::IntoParams;

use super::input::parse_path;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct PlacementQuery {
    /// The file.
    #[param(example = "/team/docs/report.pdf")]
    path: String,
}

/// Shows each chunk of a file and where its copies are.
#[utoipa::path(get, path = "/api/v1/placement", tag = "cluster", params(PlacementQuery),
    responses((status = OK, description = "The file and its chunks", body = Placement)))]
pub(super) async fn get_placement(
    caller: Caller,
    Query(query): Query<PlacementQuery>,
) -> Result<Json<Placement>, Problem> {
    let path = parse_path(&query.path)?;
    // Reserve memory for the response. It needs about 1/2048 of the file size: a chunk's description takes about 2 KiB,
    // and each chunk of a large file holds at least 4 MiB.
    let needed = caller.stat(&path).await?.size().get() / 2048;
    let _memory = caller.reserve(needed.min(caller.exchange.gateway.memory.share_bytes())).await?;
    Ok(Json(caller.files().placement(&path, None).await?))
}
