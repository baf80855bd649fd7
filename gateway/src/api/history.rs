//! Shows and changes a bucket's versioning and history limits.

use client::buckets::{BucketConfig, ConfigureMode, Limit};
use client::versions::{HistorySettings, Versioning};
use serde::Deserialize;
use utoipa::ToSchema;

use super::input::nullable;
use crate::auth::Caller;
use crate::extract::{Json, Path};
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;

/// Shows a bucket's versioning and history limits.
#[utoipa::path(get, path = "/api/v1/buckets/{name}/history", tag = "versions",
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The settings", body = HistorySettings)))]
pub(super) async fn get_history_settings(
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<HistorySettings>, Problem> {
    Ok(Json(caller.versions().history_settings(&name).await?))
}

/// Absent fields stay unchanged. Null removes a limit. A bucket that has had versioning takes `off` as `suspended`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryChange {
    versioning: Option<Versioning>,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u32>, example = 10)]
    keep_versions: Option<Option<u32>>,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    keep_versions_for_millis: Option<Option<u64>>,
}

/// Changes a bucket's versioning and history limits. New limits apply to the existing history too.
#[utoipa::path(patch, path = "/api/v1/buckets/{name}/history", tag = "versions", request_body = HistoryChange,
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The new settings", body = HistorySettings)))]
pub(super) async fn change_history_settings(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<HistoryChange>,
) -> Result<Json<HistorySettings>, Problem> {
    let config = BucketConfig {
        versioning: request.versioning.map(Versioning::to_wire),
        keep_versions: request.keep_versions.map(|count| count.map(u64::from).into()),
        keep_versions_millis: request.keep_versions_for_millis.map(Limit::from),
        ..BucketConfig::default()
    };
    if config.is_empty() {
        return Err(Problem::invalid("the request has no field to change"));
    }
    check_limits(&config)?;
    // This route answers 403 to a caller without a right in the bucket, where the change itself would answer 404.
    caller.versions().history_settings(&name).await?;
    refuse_snapshot(&caller, Some(&name)).await?;
    Ok(Json(caller.buckets().configure(&name, &config, ConfigureMode::Change).await?.history()))
}

pub(super) fn check_limits(config: &BucketConfig) -> Result<(), Problem> {
    let max = |limit: Option<Limit>| limit.and_then(|limit| limit.max).unwrap_or(0);
    if i32::try_from(max(config.keep_versions)).is_err() || i64::try_from(max(config.keep_versions_millis)).is_err() {
        return Err(Problem::invalid("a history limit is too large").hint("null removes the limit"));
    }
    Ok(())
}
