//! Files and directory archives, addressed by their path.

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use client::names::DeleteOptions;
use client::upload::Condition;
use common::ids::VersionId;
use common::path::RemotePath;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::upload::{Content, Receipt};
use super::{conditions, download, upload, zip};
use crate::auth::Caller;
use crate::extract::{Path, Query};
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::state::Gateway;

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(put_file, get_file, head_file, delete_file)).routes(routes!(get_zip))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct Location {
    /// `BUCKET/PATH`. Its slashes need no escaping.
    #[param(example = "team/docs/report.pdf")]
    pub(super) path: String,
}

impl Location {
    /// Accepts a trailing slash.
    pub(super) fn parse(&self) -> Result<RemotePath, Problem> {
        let path = self.path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(&self.path);
        Ok(format!("/{path}").parse()?)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ReadQuery {
    /// Makes a browser save the file instead of showing it.
    #[serde(default)]
    download: bool,
    /// A version from `/api/v1/versions`. Default: the current one.
    #[param(format = "uint64")]
    version: Option<u64>,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct DeleteQuery {
    /// Deletes a directory with its content.
    #[serde(default)]
    recursive: bool,
    /// Bypasses the trash and the history. Earlier versions stay in the history.
    #[serde(default)]
    permanent: bool,
}

/// Stores the body as a new version of a file, and creates missing directories.
///
/// `If-None-Match: *` refuses to replace a file. `If-Match` replaces only the version with that ETag.
#[utoipa::path(put, path = "/api/v1/files/{*path}", tag = "files", params(Location),
    request_body(content = Option<Content>, content_type = "application/octet-stream"),
    responses((status = 201, description = "The file is stored durably", body = Receipt)))]
async fn put_file(
    caller: Caller,
    Path(location): Path<Location>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    if location.path.ends_with('/') {
        return Err(Problem::invalid("the URL must end with the name of the file"));
    }
    let path = location.parse()?;
    let condition = conditions::for_write(&caller, &path, &headers).await?;
    let stored = upload::put(&caller, &path, condition, &headers, body).await;
    Ok(upload::created_response(path.to_string(), &stored.map_err(conditions::map_precondition_error)?))
}

/// Downloads a file.
///
/// Supports `Range` with one range, `If-Range` with an ETag, and the other conditional headers.
#[utoipa::path(get, path = "/api/v1/files/{*path}", tag = "files", params(Location, ReadQuery), responses(
    (status = 200, description = "The file", content(("*/*"))),
    (status = 206, description = "A range of the file", content(("*/*"))),
    (status = 304, description = "The file is unchanged")))]
async fn get_file(
    caller: Caller,
    Path(location): Path<Location>,
    Query(query): Query<ReadQuery>,
    request: Parts,
) -> Result<Response, Problem> {
    let path = location.parse()?;
    let Some(version) = query.version else {
        return download::respond(&caller, caller.stat(&path).await?, &request, query.download).await;
    };
    let entry = caller.files().stat_version(&path, VersionId::new(version)).await?;
    let source = download::Source { entry, content: None, is_pinned: true };
    download::respond_with_version(&caller, &source, &request, query.download).await
}

/// Returns the headers of a download.
#[utoipa::path(head, path = "/api/v1/files/{*path}", tag = "files", params(Location, ReadQuery), responses(
    (status = 200, description = "The file exists"), (status = 304, description = "The file is unchanged")))]
async fn head_file(
    caller: Caller,
    location: Path<Location>,
    query: Query<ReadQuery>,
    request: Parts,
) -> Result<Response, Problem> {
    get_file(caller, location, query, request).await
}

/// Deletes a file or directory.
///
/// `/api/v1/trash/forecast` tells whether the trash or the history will keep it. `If-Match` deletes only the version
/// with that ETag.
#[utoipa::path(delete, path = "/api/v1/files/{*path}", tag = "files", params(Location, DeleteQuery),
    responses((status = 204, description = "Deleted")))]
async fn delete_file(
    caller: Caller,
    Path(location): Path<Location>,
    Query(query): Query<DeleteQuery>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    let path = location.parse()?;
    let if_version = match conditions::for_write(&caller, &path, &headers).await? {
        Condition::Any | Condition::Present => None,
        Condition::Version(version) => Some(version),
        Condition::Absent => return Err(conditions::precondition_failed()),
    };
    let options = DeleteOptions { recursive: query.recursive, permanent: query.permanent, if_version };
    caller.delete(&path, options).await.map_err(|error| conditions::map_precondition_error(error.into()))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Downloads a directory, or some of its entries, as a zip archive.
#[utoipa::path(get, path = "/api/v1/zip/{*path}", tag = "files", params(Location,
        ("name" = Option<Vec<String>>, Query, description = "Selects this entry of the directory; up to 1000 times")),
    responses((status = 200, description = "The archive", content(("application/zip")))))]
async fn get_zip(
    caller: Caller,
    Path(location): Path<Location>,
    Query(query): Query<Vec<(String, String)>>,
    method: Method,
) -> Result<Response, Problem> {
    let names = query.into_iter().filter(|(key, _)| key == "name").map(|(_, name)| name).collect();
    zip::respond_with_selection(&caller, caller.stat(&location.parse()?).await?, names, &method).await
}
