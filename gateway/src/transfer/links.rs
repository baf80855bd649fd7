//! The routes for the recipients of share links.
//!
//! Invariants (P9): the link's token never leaves the gateway, and errors do not name the shared path. Every response
//! with content counts against the link's limit before its first byte is sent.

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::access::Share;
use client::names::Entry;
use client::upload::Condition;
use common::path::RemotePath;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::upload::{Content, Receipt};
use super::{download, media_type, upload, zip};
use crate::auth::Caller;
use crate::console;
use crate::exchange::Exchange;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::state::Gateway;

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(open_link)).routes(routes!(upload_to_link))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LinkQuery {
    /// Returns the content as an attachment, even to a browser.
    #[serde(default)]
    download: bool,
    /// Describes the link, which does not count as a download.
    #[serde(default)]
    info: bool,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct Target {
    secret: String,
    /// The path of the new file below the shared directory.
    name: String,
}

#[derive(Serialize, ToSchema)]
struct LinkInfo {
    name: String,
    /// `file`, `directory` or `upload`.
    kind: &'static str,
    size: Option<u64>,
    content_type: Option<String>,
    expires_in_millis: u64,
    downloads_left: Option<u64>,
}

struct Link {
    share: Share,
    path: RemotePath,
    caller: Caller,
}

/// Downloads a shared file, or a shared directory as a zip archive. A browser gets a page instead.
#[utoipa::path(get, path = "/s/{secret}", tag = "links", security(()), params(("secret" = String, Path), LinkQuery), responses(
    (status = 200, description = "The content, or its description", content(("*/*"), (LinkInfo = "application/json"))),
    (status = 206, description = "A range of the file", content(("*/*"))),
    (status = 304, description = "The file is unchanged")))]
async fn open_link(
    exchange: Exchange,
    Path(secret): Path<String>,
    Query(query): Query<LinkQuery>,
    request: Parts,
) -> Response {
    let accepted = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let response = match Link::open(exchange, &secret).await {
        link if accepted.contains("text/html") && !query.download && !query.info => {
            let status = link.map_or_else(|problem| problem.status, |_| StatusCode::OK);
            (status, console::serve("share.html", &HeaderMap::new())).into_response()
        }
        Ok(link) => Box::pin(link.read(&secret, &query, &request)).await.map_err(|it| link.redact(it)).into_response(),
        Err(problem) => problem.into_response(),
    };
    ([(header::VARY, "Accept")], response).into_response()
}

/// Adds a file to the directory of an upload link. It never replaces a file.
#[utoipa::path(put, path = "/s/{secret}/{*name}", tag = "links", security(()), params(Target),
    request_body(content = Option<Content>, content_type = "application/octet-stream"),
    responses((status = 201, description = "The file is stored durably", body = Receipt)))]
async fn upload_to_link(
    exchange: Exchange,
    Path(target): Path<Target>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    let link = Link::open(exchange, &target.secret).await?;
    if !link.share.upload {
        return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, "the link does not accept uploads"));
    }
    let storing =
        async { upload::put(&link.caller, &link.path.join(&target.name)?, Condition::Absent, &headers, body).await };
    let receipt = Box::pin(storing).await.map_err(|problem| link.redact(problem))?;
    Ok(upload::created_response(target.name, &receipt))
}

impl Link {
    async fn open(exchange: Exchange, secret: &str) -> Result<Self, Problem> {
        let opened = Box::pin(exchange.client(None).open_share(secret, false)).await?;
        let caller = Caller::for_link(exchange, &opened.token).await?;
        Ok(Self { path: opened.share.path.parse()?, share: opened.share, caller })
    }

    async fn read(&self, secret: &str, query: &LinkQuery, request: &Parts) -> Result<Response, Problem> {
        let entry = if self.share.upload { None } else { Some(self.caller.stat(&self.path).await?) };
        let response = match entry {
            _ if query.info => return Ok(Json(self.describe(entry.as_ref())).into_response()),
            Some(entry) if entry.is_file() => download::respond(&self.caller, entry, request, query.download).await?,
            Some(entry) => zip::respond(&self.caller, entry, &request.method).await?,
            None => {
                let detail = "the link only accepts uploads: open it in a browser, or run `curl -T FILE URL/`";
                return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, detail));
            }
        };
        // Without a limit, the download count is only a statistic. Seeking in a video should not inflate it.
        let is_limited = self.share.max_downloads.is_some();
        let counts = response.status() == StatusCode::OK || (is_limited && response.status().is_success());
        if counts && request.method == Method::GET {
            match self.caller.open_share(secret, true).await {
                Err(error) if is_limited => return Err(error.into()),
                _ => {}
            }
        }
        Ok(response)
    }

    fn describe(&self, entry: Option<&Entry>) -> LinkInfo {
        let file = entry.filter(|entry| entry.is_file());
        LinkInfo {
            name: self.path.name().unwrap_or_default().to_owned(),
            kind: entry.map_or("upload", |entry| if entry.is_file() { "file" } else { "directory" }),
            size: file.map(|file| file.size().get()),
            content_type: file.map(|file| media_type::for_entry(file).to_string()),
            expires_in_millis: self.share.expires_in_millis,
            downloads_left: self.share.max_downloads.map(|most| most.saturating_sub(self.share.downloads)),
        }
    }

    /// Removes the details that are meant for users of the installation.
    fn redact(&self, problem: Problem) -> Problem {
        let detail = match (problem.status, &problem.code) {
            (_, ErrorCode::Exists) => "a file with this name already exists".to_owned(),
            (_, ErrorCode::NotADirectory) => "a part of the path is a file".to_owned(),
            (StatusCode::INSUFFICIENT_STORAGE, _) => "there is not enough space for the file".to_owned(),
            (status, _) if status.is_server_error() => "the transfer failed; try again later".to_owned(),
            _ => problem.detail.replace(self.path.as_str(), self.path.name().unwrap_or_default()),
        };
        Problem::new(problem.status, problem.code, detail)
    }
}
