//! Lists, creates, locks, deletes, compares and restores snapshots. The routes for files read them as `/BUCKET@NAME`.

use axum::http::StatusCode;
use client::snapshots::{DiffRequest, Difference, Snapshot, SnapshotPath, SnapshotRestore};
use common::time::WallTime;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::parse_path;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct SnapshotList {
    /// Oldest first.
    items: Vec<Snapshot>,
    /// Always null.
    #[schema(required)]
    next_page_token: Option<String>,
    /// The space that only snapshots hold, including what several of them share.
    held_bytes: u64,
    /// The latest restore, which may have finished.
    #[schema(required)]
    restore: Option<SnapshotRestore>,
    /// For example `hourly=24,daily=30`, or `off`.
    schedule: String,
    /// Whether the schedule should have taken a snapshot ten minutes ago.
    overdue: bool,
}

/// Lists the snapshots of a bucket, and the progress of its restore.
#[utoipa::path(get, path = "/api/v1/buckets/{name}/snapshots", tag = "snapshots",
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "All snapshots", body = SnapshotList)))]
pub(super) async fn list_snapshots(caller: Caller, Path(name): Path<String>) -> Result<Json<SnapshotList>, Problem> {
    let list = caller.snapshots().list(&name).await?;
    Ok(Json(SnapshotList {
        items: list.snapshots,
        next_page_token: None,
        held_bytes: list.held.get(),
        restore: list.restore,
        schedule: list.schedule.to_string(),
        overdue: list.overdue,
    }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewSnapshot {
    /// Default: the time in UTC.
    #[schema(example = "monday")]
    name: Option<String>,
    /// Nobody can delete the snapshot before this time. Needs the right `manage`.
    locked_until_millis: Option<u64>,
}

/// Captures a bucket atomically, without copying data.
#[utoipa::path(post, path = "/api/v1/buckets/{name}/snapshots", tag = "snapshots", request_body = NewSnapshot,
    params(("name" = String, Path, example = "team")),
    responses((status = CREATED, description = "The new snapshot", body = Snapshot)))]
pub(super) async fn create_snapshot(
    caller: Caller,
    Path(bucket): Path<String>,
    Json(new): Json<NewSnapshot>,
) -> Result<(StatusCode, Json<Snapshot>), Problem> {
    if new.name.as_deref() == Some("") {
        return Err(Problem::invalid("the snapshot name is empty"));
    }
    let lock = new.locked_until_millis.map(WallTime::from_millis);
    Ok((StatusCode::CREATED, Json(caller.snapshots().create(&bucket, new.name.as_deref(), lock).await?)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SnapshotLock {
    /// A time in the next 100 years.
    locked_until_millis: u64,
}

/// Forbids the deletion of a snapshot before a time. Nobody can shorten a lock.
#[utoipa::path(patch, path = "/api/v1/buckets/{name}/snapshots/{snapshot}", tag = "snapshots",
    request_body = SnapshotLock,
    params(("name" = String, Path, example = "team"), ("snapshot" = String, Path, example = "monday")),
    responses((status = OK, description = "The locked snapshot", body = Snapshot)))]
pub(super) async fn lock_snapshot(
    caller: Caller,
    Path((bucket, name)): Path<(String, String)>,
    Json(lock): Json<SnapshotLock>,
) -> Result<Json<Snapshot>, Problem> {
    Ok(Json(caller.snapshots().lock(&bucket, &name, WallTime::from_millis(lock.locked_until_millis)).await?))
}

/// Deletes a snapshot permanently.
#[utoipa::path(delete, path = "/api/v1/buckets/{name}/snapshots/{snapshot}", tag = "snapshots",
    params(("name" = String, Path, example = "team"), ("snapshot" = String, Path, example = "sunday")),
    responses((status = NO_CONTENT, description = "The snapshot is deleted")))]
pub(super) async fn delete_snapshot(
    caller: Caller,
    Path((bucket, name)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    caller.snapshots().delete(&bucket, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct DiffQuery {
    /// A snapshot, or a file or directory in it.
    #[param(example = "/team@monday/docs")]
    from: String,
    /// The name of another snapshot. Default: the current state.
    to: Option<String>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// Lists what was added, changed, moved and deleted since a snapshot.
#[utoipa::path(get, path = "/api/v1/snapshots/diff", tag = "snapshots", params(DiffQuery),
    responses((status = OK, description = "One page of differences", body = Page<Difference>)))]
pub(super) async fn diff_snapshots(
    caller: Caller,
    Query(query): Query<DiffQuery>,
) -> Result<Json<Page<Difference>>, Problem> {
    let path = parse_path(&query.from)?;
    let from = SnapshotPath::of(&path).filter(|from| !from.name.is_empty());
    let from = from.ok_or_else(|| Problem::invalid(format!("{path} does not begin with /BUCKET@NAME")))?;
    let mut request = DiffRequest::new(from.bucket, Some(from.name), query.to.as_deref());
    from.below.clone_into(&mut request.path);
    let page = caller.snapshots().diff(&request, query.page_token.as_deref()).await?;
    Ok(Json(Page::new(page.differences, page.next_page_token)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRestore {
    /// A snapshot, or a file or directory in it.
    #[schema(example = "/team@monday/docs")]
    from: String,
    /// A new path in the same bucket, without a trailing slash. Default: the original path.
    to: Option<String>,
}

/// Takes a snapshot, and begins to make the target equal to `from`.
///
/// Files that are replaced, or that `from` lacks, go to the trash or the history. Unless the restore is already
/// `finished`, the list of snapshots shows its further progress.
#[utoipa::path(post, path = "/api/v1/snapshots/restore", tag = "snapshots", request_body = NewRestore,
    responses((status = ACCEPTED, description = "The restore has begun", body = SnapshotRestore)))]
pub(super) async fn restore_snapshot(
    caller: Caller,
    Json(request): Json<NewRestore>,
) -> Result<(StatusCode, Json<SnapshotRestore>), Problem> {
    let (from, to) = (parse_path(&request.from)?, request.to.as_deref().map(str::parse).transpose()?);
    Ok((StatusCode::ACCEPTED, Json(caller.snapshots().begin_restore(&from, to.as_ref()).await?)))
}
