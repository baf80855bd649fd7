//! The rights of users and groups at paths.

use client::access::{self, Grantee};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{SubtreeQuery, parse_path, parse_path_or_root, parse_user};
use super::keys::AccessKey;
use super::output::Changed;
use super::page::Page;
use super::rights::Right;
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

/// The rights of either a user or a group at and below a path.
#[derive(Serialize, ToSchema)]
pub(super) struct Grant {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    rights: Vec<Right>,
}

impl From<access::Grant> for Grant {
    fn from(grant: access::Grant) -> Self {
        let (user, group) = match grant.grantee {
            Grantee::User(name) => (Some(name), None),
            Grantee::Group(name) => (None, Some(name)),
            _ => (None, None),
        };
        Self { path: grant.path.to_string(), user, group, rights: Right::split(grant.rights) }
    }
}

/// Lists the grants that the caller manages or holds.
#[utoipa::path(get, path = "/api/v1/grants", tag = "grants", params(SubtreeQuery),
    responses((status = OK, description = "One page of grants", body = Page<Grant>)))]
pub(super) async fn list_grants(
    caller: Caller,
    Query(query): Query<SubtreeQuery>,
) -> Result<Json<Page<Grant>>, Problem> {
    let pages = caller.list_grants(&parse_path_or_root(query.path.as_deref())?);
    Page::fetch(pages, query.page_token).await.map(Json)
}

/// Names either a user or a group. A right in both lists is added.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"path": "/team/docs", "user": "alice", "add": ["list", "read"]})))]
pub(super) struct GrantChange {
    /// A bucket, or a directory that need not exist.
    path: String,
    user: Option<String>,
    group: Option<String>,
    #[serde(default)]
    add: Vec<Right>,
    #[serde(default)]
    remove: Vec<Right>,
}

/// Adds and removes rights in one atomic step. A grant exists while it has a right.
#[utoipa::path(patch, path = "/api/v1/grants", tag = "grants", request_body = GrantChange,
    responses((status = OK, description = "The change is applied", body = Changed)))]
pub(super) async fn change_grant(caller: Caller, Json(change): Json<GrantChange>) -> Result<Json<Changed>, Problem> {
    let grantee = match (change.user, change.group) {
        (Some(user), None) => Grantee::User(user),
        (None, Some(group)) => Grantee::Group(group),
        _ => return Err(Problem::invalid("a grant needs either a user or a group")),
    };
    let (path, add, remove) = (parse_path(&change.path)?, Right::join(&change.add), Right::join(&change.remove));
    Ok(Json(Changed { changed: caller.change_grant(&path, &grantee, add, remove).await? }))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ExplainQuery {
    #[param(example = "/team/docs")]
    path: String,
    /// Another user than the caller. Needs the `manage` right.
    user: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Explanation {
    path: String,
    user: String,
    /// The effective rights.
    rights: Vec<Right>,
    admin: bool,
    /// Whether the user owns the bucket.
    owner: bool,
    disabled: bool,
    /// The grants to the user and their groups at the path and its ancestors.
    grants: Vec<Grant>,
    /// The caller's access key, which limits the rights.
    key: Option<AccessKey>,
}

/// Shows a user's rights at a path, and the rules that give them.
#[utoipa::path(get, path = "/api/v1/grants/explain", tag = "grants", params(ExplainQuery),
    responses((status = OK, description = "The rights", body = Explanation)))]
pub(super) async fn explain_rights(
    caller: Caller,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<Explanation>, Problem> {
    let path = parse_path(&query.path)?;
    let explanation = caller.explain_rights(&path, parse_user(query.user.as_deref())?).await?;
    Ok(Json(Explanation {
        path: path.to_string(),
        user: explanation.user,
        rights: Right::split(explanation.rights),
        admin: explanation.admin,
        owner: explanation.owner,
        disabled: explanation.disabled,
        grants: explanation.grants.into_iter().map(Grant::from).collect(),
        key: explanation.key.map(AccessKey::from),
    }))
}
