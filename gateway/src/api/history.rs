//! Shows and changes a bucket's versioning and history limits.

use std::time::Duration;

use client::buckets::{BucketConfig, ConfigureMode};
use client::versions::{self, HistorySettings};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::nullable;
use super::output::millis;
use crate::auth::Caller;
use crate::extract::{Json, Path};
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;

/// `off`: replaced and deleted files go to the trash. `on`: they go to the history. `suspended`: the history is kept,
/// but files written from now on are not added to it.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Versioning {
    Off,
    On,
    Suspended,
}

/// An earlier version is deleted once it exceeds either limit: it moves to the trash, unless that is off. A limit of
/// null means unlimited.
#[derive(Serialize, ToSchema)]
pub(super) struct History {
    versioning: Versioning,
    /// How many earlier versions of each file are kept.
    #[schema(required)]
    keep_versions: Option<u32>,
    /// How long a version is kept after it was replaced or deleted.
    #[schema(required)]
    keep_versions_for_millis: Option<u64>,
    /// Whether versions can be locked. Versioning then stays on.
    object_lock: bool,
}

impl From<versions::Versioning> for Versioning {
    fn from(versioning: versions::Versioning) -> Self {
        match versioning {
            versions::Versioning::Off => Self::Off,
            versions::Versioning::On => Self::On,
            _ => Self::Suspended,
        }
    }
}

impl From<Versioning> for versions::Versioning {
    fn from(versioning: Versioning) -> Self {
        match versioning {
            Versioning::Off => Self::Off,
            Versioning::On => Self::On,
            Versioning::Suspended => Self::Suspended,
        }
    }
}

impl From<HistorySettings> for History {
    fn from(settings: HistorySettings) -> Self {
        Self {
            versioning: settings.versioning.into(),
            keep_versions: settings.keep_versions,
            keep_versions_for_millis: settings.keep_versions_for.map(millis),
            object_lock: settings.object_lock,
        }
    }
}

/// Shows a bucket's versioning and history limits.
#[utoipa::path(get, path = "/api/v1/buckets/{name}/history", tag = "versions",
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The settings", body = History)))]
pub(super) async fn get_history_settings(caller: Caller, Path(name): Path<String>) -> Result<Json<History>, Problem> {
    Ok(Json(caller.history_settings(&name).await?.into()))
}

/// Absent fields stay unchanged. Null removes a limit. A bucket that has had versioning takes `off` as `suspended`.
#[derive(Default, PartialEq, Deserialize, ToSchema)]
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
    responses((status = OK, description = "The new settings", body = History)))]
pub(super) async fn change_history_settings(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<HistoryChange>,
) -> Result<Json<History>, Problem> {
    if request == HistoryChange::default() {
        return Err(Problem::invalid("the request has no field to change"));
    }
    check_limits(request.keep_versions, request.keep_versions_for_millis)?;
    // This route answers 403 to a caller without a right in the bucket, where the change itself would answer 404.
    caller.history_settings(&name).await?;
    refuse_snapshot(&caller, Some(&name)).await?;
    let mut config = BucketConfig::default();
    config.versioning = request.versioning.map(Into::into);
    config.keep_versions = request.keep_versions;
    config.keep_versions_for = request.keep_versions_for_millis.map(|limit| limit.map(Duration::from_millis));
    Ok(Json(caller.configure_bucket(&name, &config, ConfigureMode::Change).await?.history.into()))
}

pub(super) fn check_limits(count: Option<Option<u32>>, age_millis: Option<Option<u64>>) -> Result<(), Problem> {
    if count.flatten().is_some_and(|count| i32::try_from(count).is_err())
        || age_millis.flatten().is_some_and(|age| i64::try_from(age).is_err())
    {
        return Err(Problem::invalid("a history limit is too large").hint("null removes the limit"));
    }
    Ok(())
}
