//! Lists, restores and permanently deletes the items in the trash.

use client::names;
use common::ids::VersionId;
use common::units::ByteCount;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::entries::Entry;
use super::input::{SubtreeQuery, parse_path, parse_path_or_root};
use super::output::millis;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

/// A deleted or replaced file, or a deleted directory with its content.
#[derive(Serialize, ToSchema)]
pub(super) struct TrashItem {
    id: u64,
    /// `file` or `directory`.
    kind: &'static str,
    /// The original path.
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    size: Option<u64>,
    trashed_ago_millis: u64,
    /// The time until permanent deletion.
    due_in_millis: u64,
    /// The path of the deleted directory that contains this entry. `id` then identifies that directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    inside: Option<String>,
    /// Present if the content is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lost: bool,
}

impl From<names::TrashItem> for TrashItem {
    fn from(item: names::TrashItem) -> Self {
        Self {
            lost: item.lost,
            id: item.id,
            kind: item.kind,
            path: item.path.to_string(),
            version: item.version.map(VersionId::get),
            size: item.size.map(ByteCount::get),
            trashed_ago_millis: millis(item.trashed_ago),
            due_in_millis: millis(item.due_in),
            inside: item.inside,
        }
    }
}

/// Lists the trash, newest first.
#[utoipa::path(get, path = "/api/v1/trash", tag = "trash", params(SubtreeQuery),
    responses((status = OK, description = "One page of items", body = Page<TrashItem>)))]
pub(super) async fn list_trash(
    caller: Caller,
    Query(query): Query<SubtreeQuery>,
) -> Result<Json<Page<TrashItem>>, Problem> {
    let pages = caller.trash_entries(&parse_path_or_root(query.path.as_deref())?);
    Page::fetch(pages, query.page_token).await.map(Json)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Restore {
    /// The id of the item in the trash.
    #[schema(example = 1)]
    id: u64,
    /// Restores only the entry with this original path from inside the deleted directory.
    part: Option<String>,
    /// The full new path in the same bucket, without a trailing slash. Default: the original path.
    to: Option<String>,
}

/// Restores an item. It never replaces a file.
#[utoipa::path(post, path = "/api/v1/trash/restore", tag = "trash", request_body = Restore,
    responses((status = OK, description = "The restored entry", body = Entry)))]
pub(super) async fn restore_item(caller: Caller, Json(request): Json<Restore>) -> Result<Json<Entry>, Problem> {
    let to = request.to.as_deref().map(str::parse).transpose()?;
    let part = request.part.as_deref().map(parse_path).transpose()?;
    // A large directory takes many requests, which a proxy's timeout must not interrupt.
    let restoring = async move {
        match part {
            Some(part) => caller.restore_part(request.id, &part, to.as_ref()).await,
            None => caller.restore(request.id, to.as_ref()).await,
        }
    };
    let entry = common::task::spawn(restoring).await.map_err(Problem::internal)??;
    Ok(Json(entry.into()))
}

#[derive(Serialize, ToSchema)]
pub(super) struct Emptied {
    path: String,
    /// The number of deleted items.
    items: u64,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct EmptyQuery {
    #[param(example = "/team/docs")]
    path: String,
    /// Deletes only the item with this id. Of a deleted directory that contains `path`, deletes only that part.
    item: Option<u64>,
}

/// Permanently deletes the items at or below a path, or one of them.
#[utoipa::path(delete, path = "/api/v1/trash", tag = "trash", params(EmptyQuery),
    responses((status = OK, description = "The items are deleted", body = Emptied)))]
pub(super) async fn empty_trash(caller: Caller, Query(query): Query<EmptyQuery>) -> Result<Json<Emptied>, Problem> {
    let path = parse_path(&query.path)?;
    let items = match query.item {
        Some(id) => caller.purge_trash_item(id, &path).await.map(|()| 1)?,
        None => caller.empty_trash(&path).await?,
    };
    Ok(Json(Emptied { items, path: path.to_string() }))
}
