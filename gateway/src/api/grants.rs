//! The rights of users, groups and everyone at paths.

use client::access::{Explanation, Grant, GrantKind, Grantee, Right};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::input::{parse_path, parse_path_or_root, parse_user};
use super::output::Changed;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct GrantQuery {
    /// Selects the grants at or below this path. Default: `/`.
    #[param(example = "/team")]
    path: Option<String>,
    /// Lists only the grants to everyone, including those above the path. Needs no `manage` right.
    everyone: Option<bool>,
    /// Lists only the grants to the caller and their groups, in the buckets of other users.
    held: Option<bool>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// Lists the grants that the caller manages or holds.
#[utoipa::path(get, path = "/api/v1/grants", tag = "grants", params(GrantQuery),
    responses((status = OK, description = "One page of grants", body = Page<Grant>)))]
pub(super) async fn list_grants(caller: Caller, Query(query): Query<GrantQuery>) -> Result<Json<Page<Grant>>, Problem> {
    let path = parse_path_or_root(query.path.as_deref())?;
    let pages = match (query.everyone.unwrap_or_default(), query.held.unwrap_or_default()) {
        (false, false) => caller.grants().list(&path),
        (true, false) => caller.grants().list_public(&path),
        (false, true) => caller.grants().list_held(&path),
        (true, true) => return Err(Problem::invalid("choose either `everyone` or `held`")),
    };
    Page::fetch(pages, query.page_token).await.map(Json)
}

/// Names a user, a group or everyone. A right in both lists is added.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"path": "/team/docs", "user": "alice", "add": ["list", "read"]})))]
pub(super) struct GrantChange {
    /// A bucket, a directory that need not exist, or (except for everyone) a file.
    path: String,
    user: Option<String>,
    group: Option<String>,
    /// True: anyone, also without a login. Only `list` and `read` can be granted.
    everyone: Option<bool>,
    /// True: changes the share of the existing file or directory, which follows its moves. False: changes the grant for
    /// the path. Absent: adds rights to the grant for the path, and removes them from shares too.
    share: Option<bool>,
    /// With `share`: changes the shares of deleted entries instead. These take no new rights.
    #[serde(default)]
    paused: bool,
    #[serde(default)]
    add: Vec<Right>,
    #[serde(default)]
    remove: Vec<Right>,
}

/// Adds and removes rights in one atomic step. A grant exists while it has a right.
#[utoipa::path(patch, path = "/api/v1/grants", tag = "grants", request_body = GrantChange,
    responses((status = OK, description = "The change is applied", body = Changed)))]
pub(super) async fn change_grant(caller: Caller, Json(change): Json<GrantChange>) -> Result<Json<Changed>, Problem> {
    let grantee = match (change.user, change.group, change.everyone.unwrap_or_default()) {
        (Some(user), None, false) => Grantee::User(user),
        (None, Some(group), false) => Grantee::Group(group),
        (None, None, true) => Grantee::Everyone,
        _ => return Err(Problem::invalid("a grant needs either a user or a group, or everyone")),
    };
    let (path, add, remove) = (parse_path(&change.path)?, Right::join(&change.add), Right::join(&change.remove));
    let kind = match (change.share, change.paused) {
        (None, false) => {
            return Ok(Json(Changed { changed: caller.grants().change(&path, &grantee, add, remove).await? }));
        }
        (Some(false), false) => GrantKind::Path,
        (Some(true), false) => GrantKind::Share,
        (Some(true), true) => GrantKind::PausedShare,
        (None | Some(false), true) => return Err(Problem::invalid("`paused` needs `share`")),
    };
    Ok(Json(Changed { changed: caller.grants().change_of_kind(kind, &path, &grantee, add, remove).await? }))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ExplainQuery {
    #[param(example = "/team/docs")]
    path: String,
    /// Another user than the caller. Needs the `manage` right.
    user: Option<String>,
}

/// Shows a user's rights at a path, and the rules that give them.
#[utoipa::path(get, path = "/api/v1/grants/explain", tag = "grants", params(ExplainQuery),
    responses((status = OK, description = "The rights", body = Explanation)))]
pub(super) async fn explain_rights(
    caller: Caller,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<Explanation>, Problem> {
    let path = parse_path(&query.path)?;
    Ok(Json(caller.grants().explain_rights(&path, parse_user(query.user.as_deref())?).await?))
}
