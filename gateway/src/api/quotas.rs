//! The quotas of directories and buckets, and the room that they leave.

use client::buckets::Limit;
use client::quotas::{PathQuota, QuotaChange, Room};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::input::{nullable, parse_path, parse_path_or_root};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotasQuery {
    /// Selects the quotas that apply to this path, and those below it. Default: `/`.
    #[param(example = "/team/docs")]
    path: Option<String>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// Lists the quotas of the directories and buckets that the caller may list, or below which the caller may write.
#[utoipa::path(get, path = "/api/v1/quotas", tag = "buckets", params(QuotasQuery),
    responses((status = OK, description = "One page of quotas", body = Page<PathQuota>)))]
pub(super) async fn list_quotas(
    caller: Caller,
    Query(query): Query<QuotasQuery>,
) -> Result<Json<Page<PathQuota>>, Problem> {
    let path = parse_path_or_root(query.path.as_deref())?;
    Page::fetch(caller.quotas().list(&path), query.page_token).await.map(Json)
}

/// An absent limit stays unchanged, and null removes it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLimits {
    /// An existing directory or bucket.
    #[schema(example = "/team/docs")]
    path: String,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>, example = 1_000_000_000)]
    limit_bytes: Option<Option<u64>>,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>, example = 100_000)]
    limit_files: Option<Option<u64>>,
}

/// Changes the limits of a directory, which needs `manage` at its parent, or of a bucket (admin).
#[utoipa::path(patch, path = "/api/v1/quotas", tag = "buckets", request_body = NewLimits,
    responses((status = OK, description = "The quota after the change", body = PathQuota)))]
pub(super) async fn change_quota(caller: Caller, Json(new): Json<NewLimits>) -> Result<Json<PathQuota>, Problem> {
    let to_limit = |max| Limit { max };
    let change = QuotaChange { bytes: new.limit_bytes.map(to_limit), files: new.limit_files.map(to_limit) };
    Ok(Json(caller.quotas().set(&parse_path(&new.path)?, change).await?))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct RoomQuery {
    /// Need not exist. The default `/` means the caller's own quota, or the path of an access key that has one.
    #[param(example = "/team/docs")]
    path: Option<String>,
}

/// Returns the room for new files at a path: the tightest of the quotas and the disks, and whose limit it is.
#[utoipa::path(get, path = "/api/v1/room", tag = "buckets", params(RoomQuery),
    responses((status = OK, description = "The room", body = Room)))]
pub(super) async fn get_room(caller: Caller, Query(query): Query<RoomQuery>) -> Result<Json<Room>, Problem> {
    Ok(Json(caller.quotas().room(&parse_path_or_root(query.path.as_deref())?).await?))
}
