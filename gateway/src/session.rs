//! Logging in with a password. The cookie holds the supernodes' token, so every gateway accepts it.

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use client::names::{Role, User};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::auth::{COOKIE, CSRF_HEADER, Caller};
use crate::exchange::Exchange;
use crate::extract::Json;
use crate::problem::Problem;
use crate::state::Gateway;

pub(crate) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(log_in, get_session, log_out))
}

#[derive(Deserialize, ToSchema)]
struct Credentials {
    user: String,
    password: String,
}

#[derive(Serialize, ToSchema)]
struct Session {
    user: String,
    /// `admin` or `user`.
    role: &'static str,
    /// Whether the user logs in through the identity provider, and has no password.
    single_sign_on: bool,
    /// A bearer token. Only a login without the header `X-DBFS-CSRF` returns it, so the console's scripts never see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in_millis: Option<u64>,
    /// The endpoint for S3 clients, if this gateway serves S3.
    #[serde(skip_serializing_if = "Option::is_none")]
    s3_url: Option<String>,
    /// The region for S3 clients, if this gateway serves S3.
    #[serde(skip_serializing_if = "Option::is_none")]
    s3_region: Option<String>,
    /// The address for WebDAV clients.
    webdav_url: String,
}

impl Session {
    fn new(gateway: &Gateway, user: User) -> Self {
        let (s3_url, webdav_url) = (gateway.s3_url.clone(), format!("{}/dav/", gateway.url));
        let role = if user.role == Role::Admin { "admin" } else { "user" };
        Self {
            user: user.name,
            role,
            single_sign_on: false,
            token: None,
            expires_in_millis: None,
            s3_url,
            s3_region: gateway.s3_region(),
            webdav_url,
        }
    }
}

/// Logs in with a password, and sets the session cookie.
#[utoipa::path(post, path = "/api/v1/session", tag = "session", security(()), request_body = Credentials,
    responses((status = 200, description = "The new session", body = Session)))]
async fn log_in(
    exchange: Exchange,
    headers: HeaderMap,
    Json(given): Json<Credentials>,
) -> Result<impl IntoResponse, Problem> {
    let login = exchange.client(None).login(given.user.trim(), &given.password).await?;
    exchange.notes.set_user(&login.user.name);
    let cookie = [(header::SET_COOKIE, session_cookie(&exchange.gateway, &login.token, login.expires_in.as_secs()))];
    let token = Some(login.token).filter(|_| !headers.contains_key(CSRF_HEADER));
    let expires_in_millis = Some(login.expires_in.as_millis() as u64);
    Ok((cookie, Json(Session { token, expires_in_millis, ..Session::new(&exchange.gateway, login.user) })))
}

/// Returns the caller's name and role.
#[utoipa::path(get, path = "/api/v1/session", tag = "session",
    responses((status = 200, description = "The caller", body = Session)))]
async fn get_session(caller: Caller) -> Result<Json<Session>, Problem> {
    let single_sign_on = caller.users().whoami().await?.single_sign_on;
    Ok(Json(Session { single_sign_on, ..Session::new(&caller.exchange.gateway, caller.user) }))
}

/// Ends the login and revokes its token.
#[utoipa::path(delete, path = "/api/v1/session", tag = "session", responses((status = 204, description = "Logged out")))]
async fn log_out(caller: Caller) -> Result<impl IntoResponse, Problem> {
    caller.users().logout(None).await?;
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, session_cookie(&caller.exchange.gateway, "", 0))]))
}

pub(crate) fn session_cookie(gateway: &Gateway, token: &str, seconds: u64) -> String {
    set_cookie(gateway, COOKIE, token, seconds, "Path=/; HttpOnly; SameSite=Strict")
}

/// The value of a Set-Cookie header.
pub(crate) fn set_cookie(gateway: &Gateway, name: &str, value: &str, seconds: u64, attributes: &str) -> String {
    format!("{name}={value}; Max-Age={seconds}; {attributes}{}", secure_attribute(gateway))
}

/// Keeps a cookie off plain HTTP if users reach the gateway over HTTPS.
pub(crate) fn secure_attribute(gateway: &Gateway) -> &'static str {
    if gateway.config.tls.enabled || gateway.url.starts_with("https:") { "; Secure" } else { "" }
}
