//! Creates, lists and revokes share links. Recipients use them through the routes below `/s`.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use client::access;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{UserQuery, parse_path, parse_user};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;
use crate::state::Gateway;

#[derive(Serialize, ToSchema)]
pub(super) struct Share {
    id: String,
    /// The creator. The link works only while this user has the rights that it gives.
    user: String,
    path: String,
    directory: bool,
    /// Whether the link accepts uploads instead of allowing downloads.
    upload: bool,
    /// Null if unlimited.
    max_downloads: Option<u64>,
    downloads: u64,
    created_millis: u64,
    expires_in_millis: u64,
}

impl From<access::Share> for Share {
    fn from(share: access::Share) -> Self {
        Self {
            id: share.id,
            user: share.user,
            path: share.path,
            directory: share.directory,
            upload: share.upload,
            max_downloads: share.max_downloads,
            downloads: share.downloads,
            created_millis: share.created.as_millis(),
            expires_in_millis: share.expires_in_millis,
        }
    }
}

/// Lists the unexpired links of one user. An access key sees only the links that it has created.
#[utoipa::path(get, path = "/api/v1/shares", tag = "shares", params(UserQuery),
    responses((status = OK, description = "The links", body = Page<Share>)))]
pub(super) async fn list_shares(caller: Caller, Query(query): Query<UserQuery>) -> Result<Json<Page<Share>>, Problem> {
    Ok(Json(Page::new(caller.list_shares(parse_user(query.user.as_deref())?).await?, None)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewShare {
    /// A file or directory.
    #[schema(example = "/team/docs")]
    path: String,
    /// Default: 7 days.
    #[schema(format = "uint64")]
    expires_in_millis: Option<u64>,
    /// Default: unlimited.
    #[schema(minimum = 1)]
    max_downloads: Option<u64>,
    /// Accepts uploads into the directory, and allows no downloads.
    #[serde(default)]
    upload: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct CreatedShare {
    #[serde(flatten)]
    share: Share,
    /// Every gateway serves the link at `/s/SECRET`. No other response contains the secret.
    secret: String,
    /// The link at this gateway's public URL.
    url: String,
}

/// Creates a link for people without an account.
#[utoipa::path(post, path = "/api/v1/shares", tag = "shares", request_body = NewShare,
    responses((status = CREATED, description = "The new link and its secret", body = CreatedShare)))]
pub(super) async fn create_share(
    State(gateway): State<Gateway>,
    caller: Caller,
    Json(new): Json<NewShare>,
) -> Result<(StatusCode, Json<CreatedShare>), Problem> {
    let mut share = access::NewShare::new(parse_path(&new.path)?);
    share.lifetime = new.expires_in_millis.map_or(share.lifetime, Duration::from_millis);
    (share.max_downloads, share.upload) = (new.max_downloads, new.upload);
    let created = caller.create_share(share).await?;
    let url = format!("{}/s/{}", gateway.url, created.secret);
    Ok((StatusCode::CREATED, Json(CreatedShare { share: created.share.into(), secret: created.secret, url })))
}

/// Revokes a link and stops its transfers.
#[utoipa::path(delete, path = "/api/v1/shares/{id}", tag = "shares",
    params(("id" = String, Path, example = "DBFS0123456789ABCDEF")),
    responses((status = NO_CONTENT, description = "The link is revoked")))]
pub(super) async fn revoke_share(caller: Caller, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    caller.revoke_share(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
