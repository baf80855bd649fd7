//! Creates, lists, changes and removes users. Requests that contain a password do not implement `Debug`.

use axum::http::{HeaderMap, StatusCode, header};
use client::names::{self, Role, UserDefaults};
use client::removal::UserRemoval;
use common::units::ByteCount;
use proto::account::check_password;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{nullable, parse_user};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct User {
    #[serde(flatten)]
    #[schema(inline)]
    user: names::User,
    /// Whether the user logs in through the identity provider, and has no password. Only lists have this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    single_sign_on: Option<bool>,
}

impl From<names::User> for User {
    fn from(user: names::User) -> Self {
        Self { user, single_sign_on: None }
    }
}

/// Lists all users (admin), or the caller.
#[utoipa::path(get, path = "/api/v1/users", tag = "users",
    responses((status = OK, description = "The users", body = Page<User>)))]
pub(super) async fn list_users(caller: Caller) -> Result<Json<Page<User>>, Problem> {
    let listed = |user: names::User| User { single_sign_on: Some(user.single_sign_on), user };
    Ok(Json(Page::new(Vec::from_iter(caller.users().list().await?.into_iter().map(listed)), None)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewUser {
    #[schema(example = "bob")]
    name: String,
    #[schema(format = Password, min_length = 8)]
    password: String,
    /// Default: `user`.
    role: Option<Role>,
    /// Null: no limit. Absent: the quota of `/api/v1/user-defaults`.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    quota_bytes: Option<Option<u64>>,
}

/// Creates a user and the bucket of the same name (admin).
#[utoipa::path(post, path = "/api/v1/users", tag = "users", request_body = NewUser,
    responses((status = CREATED, description = "The new user", body = User)))]
pub(super) async fn create_user(caller: Caller, Json(new): Json<NewUser>) -> Result<(StatusCode, Json<User>), Problem> {
    let user = names::NewUser {
        name: new.name,
        password: new.password,
        role: new.role.unwrap_or(Role::User),
        quota: new.quota_bytes.map(|quota| quota.map(ByteCount::new)),
    };
    Ok((StatusCode::CREATED, Json(caller.users().add(user).await?.into())))
}

/// Returns the settings of new users (admin).
#[utoipa::path(get, path = "/api/v1/user-defaults", tag = "users",
    responses((status = OK, description = "The defaults", body = UserDefaults)))]
pub(super) async fn get_user_defaults(caller: Caller) -> Result<Json<UserDefaults>, Problem> {
    Ok(Json(caller.users().defaults().await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UserDefaultsChange {
    /// Null removes the default quota.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>, example = 1_000_000_000)]
    quota_bytes: Option<Option<u64>>,
}

/// Changes the settings of new users (admin). Existing users are unchanged.
#[utoipa::path(patch, path = "/api/v1/user-defaults", tag = "users", request_body = UserDefaultsChange,
    responses((status = OK, description = "The new defaults", body = UserDefaults)))]
pub(super) async fn change_user_defaults(
    caller: Caller,
    Json(change): Json<UserDefaultsChange>,
) -> Result<Json<UserDefaults>, Problem> {
    let quota = change.quota_bytes.ok_or_else(|| Problem::invalid("the request has no field to change"))?;
    let defaults = UserDefaults { quota: quota.map(ByteCount::new) };
    caller.users().set_defaults(defaults).await?;
    Ok(Json(defaults))
}

/// Absent fields stay unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UserChange {
    /// Null removes the quota.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>, example = 1_000_000_000)]
    quota_bytes: Option<Option<u64>>,
    role: Option<Role>,
    enabled: Option<bool>,
    /// A new password revokes all logins of the user.
    #[schema(format = Password, min_length = 8)]
    password: Option<String>,
    /// The user's present password. A session cookie needs it to change its own password.
    #[schema(format = Password)]
    current_password: Option<String>,
}

/// Changes a user (admin), or the caller's password.
///
/// The fields are applied in the order `quota_bytes`, `role`, `enabled`, `password`, until one is refused.
#[utoipa::path(patch, path = "/api/v1/users/{name}", tag = "users", request_body = UserChange,
    params(("name" = String, Path, example = "alice")),
    responses((status = OK, description = "The changed user", body = User)))]
pub(super) async fn change_user(
    caller: Caller,
    Path(name): Path<String>,
    headers: HeaderMap,
    Json(change): Json<UserChange>,
) -> Result<Json<User>, Problem> {
    change.password.as_deref().map(check_password).transpose().map_err(Problem::invalid)?;
    // Not 401, which would tell the console that its session has ended.
    let refuse = |detail| Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Login, detail));
    if let Some(current) = &change.current_password {
        match caller.exchange.client(None).login(&name, current).await {
            Err(error) if error.error_code() == ErrorCode::Login => return refuse("the current password is wrong"),
            login => drop(login?),
        }
    } else if change.password.is_some() && name == caller.user.name && !headers.contains_key(header::AUTHORIZATION) {
        return refuse("changing your password needs current_password");
    }
    let mut changed = None;
    if let Some(quota) = change.quota_bytes {
        changed = Some(caller.users().set_quota(&name, quota.map(ByteCount::new)).await?);
    }
    if let Some(role) = change.role {
        changed = Some(caller.users().set_role(&name, role).await?);
    }
    if let Some(enabled) = change.enabled {
        changed = Some(caller.users().set_enabled(&name, enabled).await?);
    }
    // Change the password last. All other fields need an administrator, so a denied request fails before any change.
    if let Some(password) = change.password {
        changed = Some(caller.users().set_password(Some(&name), &password).await?);
    }
    Ok(Json(changed.ok_or_else(|| Problem::invalid("the request has no field to change"))?.into()))
}

/// Removes a user who owns no bucket, with their grants and access keys (admin).
#[utoipa::path(delete, path = "/api/v1/users/{name}", tag = "users",
    params(("name" = String, Path, example = "bob")),
    responses((status = NO_CONTENT, description = "The user is removed")))]
pub(super) async fn delete_user(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    caller.users().remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct RemovalQuery {
    /// The user who would get the buckets, the stores and the files in other buckets.
    give_to: Option<String>,
}

/// Lists what would end with a user, and what an heir would get (admin). Changes nothing.
///
/// An obstacle that the caller can clear, such as the heir's quota, is in the field `refusal`.
#[utoipa::path(get, path = "/api/v1/users/{name}/removal", tag = "users",
    params(("name" = String, Path, example = "bob"), RemovalQuery),
    responses((status = OK, description = "The effects of the removal", body = UserRemoval)))]
pub(super) async fn plan_removal(
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<RemovalQuery>,
) -> Result<Json<UserRemoval>, Problem> {
    Ok(Json(caller.users().plan_removal(&name, parse_user(query.give_to.as_deref())?).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HandOver {
    /// The user who gets the buckets, the stores and the files in other buckets.
    #[schema(example = "alice")]
    give_to: String,
}

/// Removes a user, and gives their buckets and files to another user in the same step (admin).
///
/// The heir gets no access key, link or grant. `name` may also be a removed user, or `(removed)` for all removed users
/// whose files have no owner.
#[utoipa::path(post, path = "/api/v1/users/{name}/removal", tag = "users", request_body = HandOver,
    params(("name" = String, Path, example = "bob")),
    responses((status = OK, description = "The effects of the removal", body = UserRemoval)))]
pub(super) async fn hand_over_user(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<HandOver>,
) -> Result<Json<UserRemoval>, Problem> {
    let plan = caller.users().plan_removal(&name, parse_user(Some(&request.give_to))?).await?;
    Ok(Json(caller.users().remove_as_planned(plan).await?))
}

/// Revokes all logins of the caller, or of any user (admin).
#[utoipa::path(delete, path = "/api/v1/users/{name}/logins", tag = "users",
    params(("name" = String, Path, example = "alice")),
    responses((status = NO_CONTENT, description = "The logins are revoked")))]
pub(super) async fn revoke_logins(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    caller.users().logout(parse_user(Some(&name))?).await?;
    Ok(StatusCode::NO_CONTENT)
}
