//! Lists, restores and permanently deletes the items in the trash.

use client::names::{Entry, TrashItem};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{SubtreeQuery, parse_path, parse_path_or_root};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

/// Lists the trash, newest first.
#[utoipa::path(get, path = "/api/v1/trash", tag = "trash", params(SubtreeQuery),
    responses((status = OK, description = "One page of items", body = Page<TrashItem>)))]
pub(super) async fn list_trash(
    caller: Caller,
    Query(query): Query<SubtreeQuery>,
) -> Result<Json<Page<TrashItem>>, Problem> {
    let pages = caller.trash().entries(&parse_path_or_root(query.path.as_deref())?);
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
            Some(part) => caller.trash().restore_part(request.id, &part, to.as_ref()).await,
            None => caller.trash().restore(request.id, to.as_ref()).await,
        }
    };
    let entry = common::task::spawn(restoring).await.map_err(Problem::internal)??;
    Ok(Json(entry))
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
        Some(id) => caller.trash().purge_item(id, &path).await.map(|()| 1)?,
        None => caller.trash().empty(&path).await?,
    };
    Ok(Json(Emptied { items, path: path.to_string() }))
}
