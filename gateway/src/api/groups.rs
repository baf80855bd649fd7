//! Groups of users.

use axum::http::StatusCode;
use client::access::Group;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::output::Changed;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupsQuery {
    /// Selects one group.
    name: Option<String>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// Lists all groups (admin), or those of the caller.
#[utoipa::path(get, path = "/api/v1/groups", tag = "groups", params(GroupsQuery),
    responses((status = OK, description = "One page of groups", body = Page<Group>)))]
pub(super) async fn list_groups(
    caller: Caller,
    Query(query): Query<GroupsQuery>,
) -> Result<Json<Page<Group>>, Problem> {
    Page::fetch(caller.groups().list(query.name.as_deref()), query.page_token).await.map(Json)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewGroup {
    #[schema(example = "guests")]
    name: String,
}

/// Creates an empty group (admin).
#[utoipa::path(post, path = "/api/v1/groups", tag = "groups", request_body = NewGroup,
    responses((status = CREATED, description = "The new group", body = Group)))]
pub(super) async fn create_group(
    caller: Caller,
    Json(new): Json<NewGroup>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    caller.groups().create(&new.name).await?;
    Ok((StatusCode::CREATED, Json(Group { name: new.name, members: Vec::new() })))
}

/// Login names. A user in both lists is added.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MembersChange {
    #[serde(default)]
    #[schema(example = json!(["alice"]))]
    add: Vec<String>,
    #[serde(default)]
    remove: Vec<String>,
}

/// Adds and removes members in one atomic step (admin).
#[utoipa::path(patch, path = "/api/v1/groups/{name}", tag = "groups", request_body = MembersChange,
    params(("name" = String, Path, example = "staff")),
    responses((status = OK, description = "The change is applied", body = Changed)))]
pub(super) async fn change_members(
    caller: Caller,
    Path(name): Path<String>,
    Json(change): Json<MembersChange>,
) -> Result<Json<Changed>, Problem> {
    Ok(Json(Changed { changed: caller.groups().change_members(&name, &change.add, &change.remove).await? }))
}

/// Deletes a group and its grants (admin).
#[utoipa::path(delete, path = "/api/v1/groups/{name}", tag = "groups",
    params(("name" = String, Path, example = "guests")),
    responses((status = NO_CONTENT, description = "The group is deleted")))]
pub(super) async fn delete_group(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    caller.groups().delete(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
