//! The routes for the recipients of share links.
//!
//! Invariants (P9): the link's token never leaves the gateway, and no response names the shared path or a user. Every
//! response with content counts against the link's limit before its first byte is sent.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use client::access::{Share, ShareProof};
use client::names::{BrowseOptions, Entry, ListOptions, ListOrder};
use client::upload::Condition;
use common::path::RemotePath;
use headers::authorization::Basic;
use headers::{Authorization, HeaderMapExt};
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::upload::{Content, Receipt};
use super::{download, media_type, upload, zip};
use crate::api::page::{Page, parse_limit};
use crate::auth::{Caller, cookie};
use crate::console;
use crate::exchange::Exchange;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::session::secure_attribute;
use crate::state::Gateway;

const COOKIE: &str = "dbfs_link";

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new()
        .routes(routes!(open_link))
        .routes(routes!(browse_link, upload_to_link))
        .route("/s/{secret}/", get(open_link))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LinkQuery {
    /// Returns the content as an attachment, even to a browser.
    #[serde(default)]
    download: bool,
    /// Describes the entry and lists a directory, which does not count as a download.
    #[serde(default)]
    info: bool,
    /// With `info`: the `next_page_token` of the previous page.
    page_token: Option<String>,
    /// With `info`: entries per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct Target {
    secret: String,
    /// A path below the shared directory.
    name: String,
}

#[derive(Serialize, ToSchema)]
struct LinkInfo {
    /// The name of the entry that the URL addresses.
    name: String,
    /// The name of the shared file or directory.
    link_name: String,
    /// `file`, `directory` or `upload`.
    kind: &'static str,
    size: Option<u64>,
    content_type: Option<String>,
    expires_in_millis: u64,
    downloads_left: Option<u64>,
    /// One page of a directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    entries: Option<Page<LinkEntry>>,
}

#[derive(Serialize, ToSchema)]
struct LinkEntry {
    name: String,
    /// `file` or `directory`.
    kind: &'static str,
    /// For a directory, the size of all files below it. Null if unknown.
    #[schema(required)]
    size: Option<u64>,
    /// The time of storing.
    modified_millis: u64,
    /// The modification time that the writer has recorded, or else the time of storing. Negative before 1970.
    mtime_millis: i64,
}

impl From<Entry> for LinkEntry {
    fn from(entry: Entry) -> Self {
        let size = if entry.is_file() { Some(entry.size()) } else { entry.details.as_ref().and_then(|it| it.size) };
        Self {
            name: entry.path.name().unwrap_or_default().to_owned(),
            kind: if entry.is_file() { "file" } else { "directory" },
            size: size.map(|size| size.get()),
            modified_millis: entry.modified.as_millis(),
            mtime_millis: entry.mtime_millis(),
        }
    }
}

struct Link {
    share: Share,
    secret: String,
    /// Proves that the recipient has entered the password. Empty for a link without one.
    unlock: String,
    path: RemotePath,
    caller: Caller,
}

/// Downloads a shared file, or a shared directory as a zip archive. A browser gets a page instead.
///
/// A link with a password needs it on every route, as the password of Basic authentication with any user name.
#[utoipa::path(get, path = "/s/{secret}", tag = "links", security(()), params(("secret" = String, Path), LinkQuery), responses(
    (status = 200, description = "The content, or its description", content(("*/*"), (LinkInfo = "application/json"))),
    (status = 206, description = "A range of the file", content(("*/*"))),
    (status = 304, description = "The file is unchanged")))]
async fn open_link(
    exchange: Exchange,
    Path(secret): Path<String>,
    query: Query<LinkQuery>,
    request: Parts,
) -> Response {
    browse_link(exchange, Path(Target { secret, name: String::new() }), query, request).await
}

/// Like the link itself, for a file or directory in a shared directory.
#[utoipa::path(get, path = "/s/{secret}/{*name}", tag = "links", security(()), params(Target, LinkQuery), responses(
    (status = 200, description = "The content, or its description", content(("*/*"), (LinkInfo = "application/json"))),
    (status = 206, description = "A range of the file", content(("*/*"))),
    (status = 304, description = "The file is unchanged")))]
async fn browse_link(
    exchange: Exchange,
    Path(target): Path<Target>,
    Query(query): Query<LinkQuery>,
    request: Parts,
) -> Response {
    let accepted = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let response = match Box::pin(Link::open(exchange, target.secret, &request.headers)).await {
        link if accepted.contains("text/html") && !query.download && !query.info => {
            let found = Box::pin(async { link?.find(&target.name).await }).await;
            let status = found.map_or_else(|problem| problem.status, |_| StatusCode::OK);
            (status, console::serve("share.html", &HeaderMap::new())).into_response()
        }
        Ok(link) => {
            let outcome = Box::pin(link.read(&target.name, query, &request)).await;
            (link.cookie(), outcome.map_err(|problem| link.redact(problem))).into_response()
        }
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
    let link = Box::pin(Link::open(exchange, target.secret, &headers)).await?;
    if !link.share.upload {
        return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, "the link does not accept uploads"));
    }
    let storing =
        async { upload::put(&link.caller, &link.join(&target.name)?, Condition::Absent, &headers, body).await };
    let receipt = Box::pin(storing).await.map_err(|problem| link.redact(problem))?;
    Ok(upload::created_response(target.name, &receipt))
}

impl Link {
    async fn open(exchange: Exchange, secret: String, headers: &HeaderMap) -> Result<Self, Problem> {
        let (client, unlock) = (exchange.client(None), cookie(headers, COOKIE).unwrap_or_default());
        let outcome = client.shares().open(&secret, ShareProof::Unlock(unlock), false).await;
        // The password is sent only if the link asks for one, because the header may hold unrelated credentials.
        let opened = match (outcome, headers.typed_get::<Authorization<Basic>>()) {
            (Err(error), Some(basic)) if error.error_code() == ErrorCode::SharePassword => {
                client.shares().open(&secret, ShareProof::Password(basic.password()), false).await?
            }
            (outcome, _) => outcome?,
        };
        exchange.notes.set_access_key_id(&opened.share.id);
        exchange.notes.set_path(&opened.share.path);
        let caller = Caller::for_link(exchange, &opened.token).await?;
        Ok(Self { path: opened.share.path.parse()?, share: opened.share, secret, unlock: opened.unlock, caller })
    }

    /// The cookie that replaces the password on the routes of this link, until the browser is closed.
    fn cookie(&self) -> Option<[(HeaderName, String); 1]> {
        let (Self { secret, unlock, .. }, secure) = (self, secure_attribute(&self.caller.exchange.gateway));
        let value = format!("{COOKIE}={unlock}; Path=/s/{secret}; HttpOnly; SameSite=Strict{secure}");
        self.share.has_password.then_some([(header::SET_COOKIE, value)])
    }

    /// The path of `name` in the shared directory.
    fn join(&self, name: &str) -> Result<RemotePath, Problem> {
        // Check the name on its own first, because the error quotes the whole path.
        RemotePath::root().join(name)?;
        let path = self.path.join(name)?;
        // A client that resolves the link's URL against itself repeats the secret in the name.
        if !name.contains(self.secret.as_str()) {
            self.caller.exchange.notes.set_path(path.as_str());
        }
        Ok(path)
    }

    /// The entry `name` in the shared directory, or the shared entry if `name` is empty. `None` for an upload link.
    async fn find(&self, name: &str) -> Result<Option<Entry>, Problem> {
        let path = match name.trim_end_matches('/') {
            "" if self.share.upload => return Ok(None),
            "" => self.path.clone(),
            _ if self.share.upload => return Err(only_uploads()),
            name => self.join(name)?,
        };
        Ok(Some(self.caller.stat(&path).await?))
    }

    async fn read(&self, name: &str, query: LinkQuery, request: &Parts) -> Result<Response, Problem> {
        parse_limit(query.limit)?;
        let response = match self.find(name).await? {
            entry if query.info => return Ok(Json(self.describe(entry.as_ref(), query).await?).into_response()),
            Some(entry) if entry.is_file() => download::respond(&self.caller, entry, request, query.download).await?,
            Some(entry) => zip::respond(&self.caller, entry, &request.method).await?,
            None => return Err(only_uploads()),
        };
        // Without a limit, the download count is only a statistic. Seeking in a video should not inflate it.
        let is_limited = self.share.max_downloads.is_some();
        let counts = response.status() == StatusCode::OK || (is_limited && response.status().is_success());
        if counts && request.method == Method::GET {
            match self.caller.shares().open(&self.secret, ShareProof::Unlock(&self.unlock), true).await {
                Err(error) if is_limited => return Err(error.into()),
                _ => {}
            }
        }
        Ok(response)
    }

    async fn describe(&self, entry: Option<&Entry>, query: LinkQuery) -> Result<LinkInfo, Problem> {
        let (file, mut entries) = (entry.filter(|entry| entry.is_file()), None);
        if let Some(directory) = entry.filter(|entry| !entry.is_file()) {
            entries = Some(self.list(&directory.path, query).await?);
        }
        Ok(LinkInfo {
            name: entry.map_or(&self.path, |entry| &entry.path).name().unwrap_or_default().to_owned(),
            link_name: self.path.name().unwrap_or_default().to_owned(),
            kind: entry.map_or("upload", |entry| if entry.is_file() { "file" } else { "directory" }),
            size: file.map(|file| file.size().get()),
            content_type: file.map(|file| media_type::for_entry(file).to_string()),
            expires_in_millis: self.share.expires_in_millis,
            downloads_left: self.share.max_downloads.map(|most| most.saturating_sub(self.share.downloads)),
            entries,
        })
    }

    /// Lists in natural order, or by the bytes of the names if the supernodes cannot sort the directory.
    async fn list(&self, directory: &RemotePath, query: LinkQuery) -> Result<Page<LinkEntry>, Problem> {
        let options = ListOptions { page_entries_max: Some(parse_limit(query.limit)?), ..ListOptions::default() };
        let fetch = |order| {
            Page::fetch(self.caller.files().browse(directory, options.clone(), order), query.page_token.clone())
        };
        let mut sorted = BrowseOptions::default();
        (sorted.order, sorted.details) = (Some(ListOrder::Name), true);
        match fetch(sorted).await {
            // A sorted listing also refuses the page token of an unsorted one.
            Err(Problem { code: ErrorCode::TooManyEntries | ErrorCode::PageToken, .. }) => {
                fetch(BrowseOptions::default()).await
            }
            outcome => outcome,
        }
    }

    /// Removes the details that are meant for users of the installation.
    fn redact(&self, problem: Problem) -> Problem {
        let detail = match (problem.status, &problem.code) {
            (_, ErrorCode::Exists) => "a file with this name already exists".to_owned(),
            (_, ErrorCode::NotADirectory) => "a part of the path is a file".to_owned(),
            (_, ErrorCode::NotFound) => "the link has no such file or directory".to_owned(),
            // The code would tell which limit has refused.
            (StatusCode::INSUFFICIENT_STORAGE, _) => {
                return Problem::new(problem.status, ErrorCode::Quota, "there is not enough space for the file");
            }
            (status, _) if status.is_server_error() => "the transfer failed; try again later".to_owned(),
            _ => problem.detail.replace(self.path.as_str(), self.path.name().unwrap_or_default()),
        };
        Problem::new(problem.status, problem.code, detail)
    }
}

fn only_uploads() -> Problem {
    let detail = "the link only accepts uploads: open it in a browser, or run `curl -T FILE URL/`";
    Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, detail)
}
