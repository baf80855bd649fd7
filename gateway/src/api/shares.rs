//! Creates, lists and revokes share links. Recipients use them through the routes below `/s`.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use client::access::{self, Share};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{parse_path, parse_user};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path, Query};
use crate::problem::Problem;
use crate::state::Gateway;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ShareQuery {
    /// Another user than the caller (admin).
    user: Option<String>,
    /// Selects the links at or below this path that the caller has created or manages. Excludes `user`.
    path: Option<String>,
    /// The `next_page_token` of the previous page. Needs `path`.
    page_token: Option<String>,
}

/// Lists the unexpired links of one user, or those at and below a path.
#[utoipa::path(get, path = "/api/v1/shares", tag = "shares", params(ShareQuery),
    responses((status = OK, description = "One page of links", body = Page<Share>)))]
pub(super) async fn list_shares(caller: Caller, Query(query): Query<ShareQuery>) -> Result<Json<Page<Share>>, Problem> {
    let mut page: Page<Share> = match (query.path, parse_user(query.user.as_deref())?) {
        (Some(_), Some(_)) => return Err(Problem::invalid("give either a path or a user")),
        (Some(path), None) => Page::fetch(caller.shares().list_below(&parse_path(&path)?), query.page_token).await?,
        (None, _) if query.page_token.is_some() => return Err(Problem::invalid("a page token needs a path")),
        (None, user) => Page::new(caller.shares().list(user).await?, None),
    };
    page.items.retain(|share| share.expires_in_millis > 0);
    Ok(Json(page))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewShare {
    /// A file or directory.
    #[schema(example = "/team/docs")]
    path: String,
    /// Default: 7 days, or the bucket's limit if that is shorter.
    #[schema(format = "uint64")]
    expires_in_millis: Option<u64>,
    /// Default: unlimited.
    #[schema(minimum = 1)]
    max_downloads: Option<u64>,
    /// Accepts uploads into the directory, and allows no downloads.
    #[serde(default)]
    upload: bool,
    /// Recipients must enter it.
    #[schema(format = Password, min_length = 8)]
    password: Option<String>,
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
    if let Some(millis) = new.expires_in_millis {
        share.set_lifetime(Duration::from_millis(millis));
    }
    if let Some(password) = new.password {
        share.set_password(password);
    }
    (share.max_downloads, share.upload) = (new.max_downloads, new.upload);
    let created = caller.shares().create(share).await?;
    let url = format!("{}/s/{}", gateway.url, created.secret);
    Ok((StatusCode::CREATED, Json(CreatedShare { share: created.share, secret: created.secret, url })))
}

/// Revokes a link that the caller has created or manages, and stops its transfers.
#[utoipa::path(delete, path = "/api/v1/shares/{id}", tag = "shares",
    params(("id" = String, Path, example = "DBFS0123456789ABCDEF")),
    responses((status = NO_CONTENT, description = "The link is revoked")))]
pub(super) async fn revoke_share(caller: Caller, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    caller.shares().revoke(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
