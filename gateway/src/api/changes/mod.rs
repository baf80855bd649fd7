//! Serves a bucket's change feed as server-sent events.
//!
//! The first batch is read before the response begins, so that a refusal or an expired cursor becomes its status.

mod stream;

use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use client::access::KeyCredentials;
use client::changes::Cursor;
use headers::authorization::Basic;
use headers::{Authorization, HeaderMapExt};
use serde::Deserialize;
use utoipa::IntoParams;

use super::input::parse_path;
use crate::auth::Caller;
use crate::extract::Query;
use crate::problem::Problem;
use stream::Subscription;

/// Bounds the memory of a stream, which holds one batch.
const BATCH_CHANGES_MAX: u32 = 128;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangesQuery {
    /// A bucket, or a directory or file in it, which need not exist.
    #[param(example = "/team")]
    path: String,
    /// The id of an event. The stream begins after it. Default: the present.
    cursor: Option<String>,
    /// If true, the stream ends after the newest change.
    once: Option<bool>,
}

/// Streams the changes at and below a path, oldest first. An expired cursor gets status 410.
///
/// An unnamed event has the JSON of `dbfs watch --json`. The event `checkpoint` has only a cursor. The event `problem`
/// has an error, and ends the stream.
#[utoipa::path(get, path = "/api/v1/changes", tag = "files",
    params(ChangesQuery,
        ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "Overrides `cursor`")),
    responses((status = OK, description = "Server-sent events", content_type = "text/event-stream")))]
pub(super) async fn watch_changes(
    caller: Caller,
    headers: HeaderMap,
    Query(query): Query<ChangesQuery>,
) -> Result<Response, Problem> {
    let path = parse_path(&query.path)?;
    let gateway = &caller.exchange.gateway;
    let slot = gateway.change_streams.admit(caller.user.id, &gateway.config.limits)?;
    // A browser reconnects to the same URL, so the header is newer than the query.
    let last_id = headers.get("last-event-id").filter(|value| !value.is_empty());
    let last_id = last_id.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let cursor = match last_id.or(query.cursor) {
        Some(text) => text.parse::<Cursor>()?,
        None => caller.change_cursor(&path).await?,
    };
    let mut watcher = caller.watch(&path, cursor).with_limit(BATCH_CHANGES_MAX);
    let first = watcher.read().await?;
    let key = headers.typed_get::<Authorization<Basic>>();
    let key = key.map(|key| KeyCredentials::new(key.username().trim(), key.password().trim()));
    let subscription = Subscription { caller, key, watcher, once: query.once.unwrap_or_default(), _slot: slot };
    // Without a charset, some libraries assume Latin-1. The second header stops nginx from holding events back.
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("x-accel-buffering", "no")];
    Ok((headers, subscription.into_body(first)).into_response())
}
