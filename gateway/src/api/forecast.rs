//! Tells whether content would be kept, so that a client can say so before its user agrees to a change.

use client::names::{Fate, Removal};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::parse_path;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct Forecast {
    fate: Fate,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ForecastQuery {
    /// A file, or a directory with the files in it.
    #[param(example = "/team/docs")]
    path: String,
    /// The operation changes further files in the bucket. The answer is the worst fate among them.
    #[serde(default)]
    several: bool,
    /// The size of all files that the operation writes to the bucket. Default: 0, as for a deletion.
    #[param(format = "uint64")]
    bytes: Option<u64>,
    /// The number of those files.
    #[param(format = "uint64")]
    files: Option<u64>,
}

/// Tells what would become of the content at a path if it were deleted or replaced now.
#[utoipa::path(get, path = "/api/v1/trash/forecast", tag = "trash", params(ForecastQuery),
    responses((status = OK, description = "The forecast", body = Forecast)))]
pub(super) async fn forecast_removal(
    caller: Caller,
    Query(query): Query<ForecastQuery>,
) -> Result<Json<Forecast>, Problem> {
    let mut removal = Removal::by_writing(query.files.unwrap_or(0), query.bytes.unwrap_or(0));
    removal.several |= query.several;
    Ok(Json(Forecast { fate: caller.files().forecast(&parse_path(&query.path)?, removal).await? }))
}
