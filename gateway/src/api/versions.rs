//! Lists and restores the versions of files, including deleted files.

use client::copy::{Copied, CopyOptions};
use client::upload::Condition;
use client::versions::FileVersion;
use common::ids::VersionId;
use common::path::RemotePath;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::input::parse_path;
use super::page::{Page, parse_limit};
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct VersionsQuery {
    /// It need not exist any more.
    #[param(example = "/team/docs/report.pdf")]
    path: String,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// The number of versions to examine for a page, at most 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Lists the versions and delete markers of a file, newest first.
#[utoipa::path(get, path = "/api/v1/versions", tag = "versions", params(VersionsQuery),
    responses((status = OK, description = "One page of versions", body = Page<FileVersion>)))]
pub(super) async fn list_versions(
    caller: Caller,
    Query(query): Query<VersionsQuery>,
) -> Result<Json<Page<FileVersion>>, Problem> {
    let pages = caller.versions().list(&parse_file_path(&query.path)?, Some(parse_limit(query.limit)?));
    Page::fetch(pages, query.page_token).await.map(Json)
}

/// Lists the deleted files below a directory, in order of key. Each item is the newest delete marker of a file.
#[utoipa::path(get, path = "/api/v1/versions/deleted", tag = "versions", params(VersionsQuery),
    responses((status = OK, description = "One page of delete markers", body = Page<FileVersion>)))]
pub(super) async fn list_deleted_files(
    caller: Caller,
    Query(query): Query<VersionsQuery>,
) -> Result<Json<Page<FileVersion>>, Problem> {
    let pages = caller.versions().list_below(&parse_path(&query.path)?, Some(parse_limit(query.limit)?));
    let mut page = Page::<FileVersion>::fetch(pages, query.page_token).await?;
    page.items.retain(|item| item.latest && item.delete_marker);
    Ok(Json(page))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct VersionChoice {
    #[schema(example = "/team/docs/report.pdf")]
    path: String,
    /// Default: the newest version of a deleted file.
    version: Option<u64>,
}

/// Makes a copy of an earlier version the current version. The history keeps all its entries.
#[utoipa::path(post, path = "/api/v1/versions/restore", tag = "versions", request_body = VersionChoice,
    responses((status = OK, description = "The new version", body = Copied)))]
pub(super) async fn restore_version(
    caller: Caller,
    Json(choice): Json<VersionChoice>,
) -> Result<Json<Copied>, Problem> {
    let path = parse_file_path(&choice.path)?;
    let mut options = CopyOptions::default();
    if let Some(version) = choice.version {
        options.version = Some(VersionId::new(version));
    } else {
        // Restore only if the file is absent. It may have been written again since the caller saw it deleted.
        (options.version, options.condition) = (Some(find_newest_content(&caller, &path).await?), Condition::Absent);
    }
    Ok(Json(caller.files().copy(&path, &path, options).await?))
}

async fn find_newest_content(caller: &Caller, path: &RemotePath) -> Result<VersionId, Problem> {
    if let Some(found) = caller.versions().list(path, None).find(|listed| !listed.delete_marker).await? {
        return Ok(found.version);
    }
    Err(Problem::not_found(format!("the history has no version of {path}"))
        .hint("versions that exceed the bucket's history limits move to the trash, unless it is off"))
}

fn parse_file_path(text: &str) -> Result<RemotePath, Problem> {
    let path = parse_path(text)?;
    if path.components().count() < 2 { Err(Problem::invalid(format!("{path} is not a file"))) } else { Ok(path) }
}
