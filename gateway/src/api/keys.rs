//! Access keys.

use std::time::Duration;

use axum::http::StatusCode;
use client::access::{self, AccessKey, KeyCredentials, Right, Rights};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{UserQuery, parse_path_or_root, parse_user};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;

/// Lists the access keys of one user, including expired keys.
#[utoipa::path(get, path = "/api/v1/keys", tag = "keys", params(UserQuery),
    responses((status = OK, description = "The keys", body = Page<AccessKey>)))]
pub(super) async fn list_keys(
    caller: Caller,
    Query(query): Query<UserQuery>,
) -> Result<Json<Page<AccessKey>>, Problem> {
    Ok(Json(Page::new(caller.keys().list(parse_user(query.user.as_deref())?).await?, None)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewKey {
    /// A label.
    name: Option<String>,
    /// Use this id instead of a random one (admin). Needs `secret_access_key`.
    access_key_id: Option<String>,
    secret_access_key: Option<String>,
    /// Default: `/`.
    #[schema(example = "/team/docs")]
    path: Option<String>,
    /// Default: all except `manage`.
    rights: Option<Vec<Right>>,
    /// Another user than the caller (admin).
    user: Option<String>,
    /// By default, the key never expires.
    #[schema(format = "uint64")]
    expires_in_millis: Option<u64>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct CreatedKey {
    #[serde(flatten)]
    key: AccessKey,
    /// No other response contains the secret.
    secret_access_key: String,
}

/// Creates an access key. An access key cannot create one.
#[utoipa::path(post, path = "/api/v1/keys", tag = "keys", request_body = NewKey,
    responses((status = CREATED, description = "The new key and its secret", body = CreatedKey),
        (status = OK, description = "An identical key with the chosen id exists", body = CreatedKey)))]
pub(super) async fn create_key(
    caller: Caller,
    Json(new): Json<NewKey>,
) -> Result<(StatusCode, Json<CreatedKey>), Problem> {
    let rights = new.rights.as_deref().map_or(Rights::ALL.without(Rights::MANAGE), Right::join);
    let mut key = access::NewKey::new(parse_path_or_root(new.path.as_deref())?, rights);
    key.user = parse_user(new.user.as_deref())?.map(str::to_owned);
    key.lifetime = new.expires_in_millis.map(Duration::from_millis);
    key.name = new.name.unwrap_or_default();
    key.credentials = match (new.access_key_id, new.secret_access_key) {
        (Some(id), Some(secret)) => Some(KeyCredentials::new(id, secret)),
        (None, None) => None,
        _ => return Err(Problem::invalid("give both access_key_id and secret_access_key, or neither")),
    };
    let created = caller.keys().create(key).await?;
    let status = if created.existed { StatusCode::OK } else { StatusCode::CREATED };
    let secret_access_key = created.credentials.secret().to_owned();
    Ok((status, Json(CreatedKey { key: created.key, secret_access_key })))
}

/// Revokes an access key and stops its transfers.
#[utoipa::path(delete, path = "/api/v1/keys/{id}", tag = "keys",
    params(("id" = String, Path, example = "DBFS0123456789ABCDEF")),
    responses((status = NO_CONTENT, description = "The key is revoked")))]
pub(super) async fn revoke_key(caller: Caller, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    caller.keys().revoke(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
