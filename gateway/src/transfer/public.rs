//! Public files over plain HTTP.
//!
//! Invariants (P9): a request has only the rights of everyone, whatever credentials it carries, so any site may read
//! the response. A private path and a missing one get the same error. No public file runs in the console's origin.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::download::FIRST_WINDOW_BYTES;
use client::names::{Entry, ListOptions};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::v1::{GetObjectRequest, Pair};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::files::Location;
use super::{download, media_type};
use crate::anonymous;
use crate::api::page::{Page, parse_limit};
use crate::auth::Caller;
use crate::exchange::Exchange;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;
use crate::state::Gateway;

/// The stored headers that a download repeats.
const STORED_HEADERS: [HeaderName; 5] = [
    header::CACHE_CONTROL,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::EXPIRES,
];
/// Browsers load fonts and modules from another origin only with CORS.
const FOR_OTHER_SITES: [(&str, &str); 4] = [
    ("access-control-allow-origin", "*"),
    ("access-control-expose-headers", "*"),
    ("cross-origin-resource-policy", "cross-origin"),
    ("vary", "Sec-Fetch-Site"),
];

pub(super) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(get_public, head_public))
}

/// Other parameters, such as cache busters, are ignored.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PublicQuery {
    /// Makes a browser save the file instead of showing it.
    #[serde(default)]
    download: bool,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

#[derive(Serialize, ToSchema)]
struct PublicEntry {
    /// `file` or `directory`.
    kind: &'static str,
    path: String,
    /// The time of storing.
    modified_millis: u64,
    /// The modification time that the writer has recorded, or else the time of storing. Negative before 1970.
    mtime_millis: i64,
    /// Null for a directory.
    size: Option<u64>,
}

impl From<Entry> for PublicEntry {
    fn from(entry: Entry) -> Self {
        Self {
            kind: if entry.is_file() { "file" } else { "directory" },
            path: entry.path.to_string(),
            modified_millis: entry.modified.as_millis(),
            mtime_millis: entry.mtime_millis(),
            size: entry.is_file().then(|| entry.size().get()),
        }
    }
}

/// Downloads a file that everyone may read. With a trailing slash, lists a directory that everyone may list.
///
/// Ignores credentials. Supports `Range` and the conditional headers.
#[utoipa::path(get, path = "/public/{*path}", tag = "public", security(()), params(Location, PublicQuery), responses(
    (status = 200, description = "The file, or a page", content(("*/*"), (Page<PublicEntry> = "application/json"))),
    (status = 206, description = "A range of the file", content(("*/*"))),
    (status = 304, description = "The file is unchanged")))]
async fn get_public(
    exchange: Exchange,
    Path(location): Path<Location>,
    Query(query): Query<PublicQuery>,
    request: Parts,
) -> Response {
    let outcome = Box::pin(respond(&exchange, &location, query, &request)).await;
    let outcome = outcome.map_err(|problem| match problem.status {
        StatusCode::UNAUTHORIZED => exchange.gateway.anonymous.forget_login(),
        StatusCode::FORBIDDEN | StatusCode::NOT_FOUND | StatusCode::CONFLICT => not_public(),
        _ if matches!(problem.code, ErrorCode::IsADirectory | ErrorCode::NotADirectory) => not_public(),
        _ => problem,
    });
    let mut response = (FOR_OTHER_SITES, outcome).into_response();
    anonymous::limit_keep_alive(&exchange, response.headers_mut());
    response
}

/// Returns the headers of a public download.
#[utoipa::path(head, path = "/public/{*path}", tag = "public", security(()), params(Location, PublicQuery), responses(
    (status = 200, description = "The file is public"), (status = 304, description = "The file is unchanged")))]
async fn head_public(
    exchange: Exchange,
    location: Path<Location>,
    query: Query<PublicQuery>,
    request: Parts,
) -> Response {
    get_public(exchange, location, query, request).await
}

fn not_public() -> Problem {
    Problem::not_found("the path does not exist or is not public").hint("the URL of a directory ends with a slash")
}

async fn respond(
    exchange: &Exchange,
    location: &Location,
    query: PublicQuery,
    request: &Parts,
) -> Result<Response, Problem> {
    let path = location.parse()?;
    // The console's content security policy allows all scripts and styles from its own origin. A public page is
    // sandboxed, so its requests count as cross-site.
    let is_from_console = request.headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    if path.is_root() || is_from_console && media_type::is_loaded_as_code(&request.headers) {
        return Err(not_public());
    }
    let caller = anonymous::admit(exchange).await?;
    if location.path.ends_with('/') {
        let options = ListOptions { page_entries_max: Some(parse_limit(query.limit)?), ..ListOptions::default() };
        let page = Page::<PublicEntry>::fetch(caller.list(&path, options), query.page_token);
        return anonymous::stream_listing(&caller, async { Ok(Json(page.await?).into_response()) }).await;
    }
    for restart in 0..download::RESTARTS_MAX {
        let (source, stored) = look_up(&caller, &path, (restart > 0).then_some(0)).await?;
        match download::respond_with_version(&caller, &source, request, query.download).await {
            // The file was replaced after its lookup, and earlier versions are not public.
            Err(problem) if matches!(problem.status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN) => {}
            Ok(mut response) if !response.status().is_client_error() => {
                describe(&source.entry, &stored, query.download, response.headers_mut());
                return Ok(response);
            }
            outcome => return outcome,
        }
    }
    Err(Problem::busy("the file is being replaced too often"))
}

/// Returns the current version of a file, and its stored headers. With `read_offset`, also resolves the content.
async fn look_up(
    caller: &Caller,
    path: &RemotePath,
    read_offset: Option<u64>,
) -> Result<(download::Source, Vec<Pair>), Problem> {
    let request = GetObjectRequest {
        path: path.to_string(),
        read_offset,
        patch_bytes_max: FIRST_WINDOW_BYTES,
        ..GetObjectRequest::default()
    };
    let reply = caller.objects().get(request).await?;
    let object = reply.object.unwrap_or_default();
    let entry = object.entry.unwrap_or_default().try_into()?;
    Ok((
        download::Source { entry, content: reply.content.map(Box::new), is_pinned: false },
        object.attributes.unwrap_or_default().headers,
    ))
}

/// Replaces the headers of a private download with those of a public one.
fn describe(entry: &Entry, stored: &[Pair], is_attachment: bool, headers: &mut HeaderMap) {
    let media_type = media_type::for_entry(entry).to_string();
    let policy = if media_type::is_passive(&media_type) { "frame-ancestors *" } else { "sandbox" };
    let disposition = headers.remove(header::CONTENT_DISPOSITION).filter(|_| is_attachment);
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    let stored = STORED_HEADERS.into_iter().filter_map(|name| {
        let value = stored.iter().find(|pair| pair.name == name.as_str())?.value.as_str();
        Some((name, value))
    });
    for (name, value) in stored.chain([(header::CONTENT_TYPE, media_type.as_str())]) {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            headers.insert(name, value);
        }
    }
    if let Some(disposition) = disposition {
        headers.insert(header::CONTENT_DISPOSITION, disposition);
    }
}
