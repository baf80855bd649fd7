//! Leads a browser through single sign-on. The supernodes verify the login; a cookie carries it between the requests.
//! A login that a command has begun needs no cookie: the user carries the provider's answer to the command as a code.
//!
//! Invariant: the browser is sent only to the provider, or to a fragment of this gateway's console.

use axum::http::{HeaderMap, header};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::get;
use client::names::SsoAnswer;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::account::COMMAND_STATE_PREFIX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::auth::cookie;
use crate::error_page;
use crate::exchange::Exchange;
use crate::extract::{Json, Query};
use crate::problem::Problem;
use crate::session::{session_cookie, set_cookie};
use crate::state::Gateway;

/// Holds `ATTEMPT~FRAGMENT`. It must be `Lax`, because the provider's redirect comes from another site.
const ATTEMPT_COOKIE: &str = "dbfs_sso";
const ATTEMPT_ATTRIBUTES: &str = "Path=/sso/; HttpOnly; SameSite=Lax";
/// The login page shows this cookie's text. In the URL, anyone could make it show a text of theirs.
const FAILURE_COOKIE: &str = "dbfs_sso_failure";
/// Browsers drop a cookie above 4 KiB.
const FRAGMENT_BYTES_MAX: usize = 3000;
const FAILURE_BYTES_MAX: usize = 1000;
const NOT_IN_COOKIES: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b',').add(b';').add(b'\\');

/// The two redirects are not part of the REST API.
pub(crate) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(get_sso)).route("/sso/login", get(begin)).route("/sso/callback", get(finish))
}

#[derive(Serialize, ToSchema)]
struct Sso {
    /// The display name of the identity provider. Absent if single sign-on is not set up.
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<String>,
}

/// Tells whether browsers can log in at `/sso/login`.
#[utoipa::path(get, path = "/api/v1/sso", tag = "session", security(()),
    responses((status = 200, description = "The identity provider", body = Sso)))]
async fn get_sso(exchange: Exchange) -> Result<Json<Sso>, Problem> {
    Ok(Json(Sso { provider: exchange.client(None).sso().provider().await? }))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Start {
    next: String,
    /// The browser was already sent to the gateway's URL. A proxy may still change the Host header.
    moved: bool,
}

async fn begin(exchange: Exchange, headers: HeaderMap, query: Result<Query<Start>, Problem>) -> Response {
    let (gateway, start) = (&exchange.gateway, query.map(|query| query.0).unwrap_or_default());
    let (url, next) = (&gateway.url, fragment(&start.next));
    // The cookie must belong to the host to which the provider sends the browser.
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    if !start.moved && host != url.split_once("://").map(|(_, own)| own) {
        let next = utf8_percent_encode(&next, NON_ALPHANUMERIC);
        return Redirect::to(&format!("{url}/sso/login?moved=true&next={next}")).into_response();
    }
    match exchange.client(None).sso().begin(Some(&format!("{url}/sso/callback"))).await {
        Ok(attempt) => {
            let (value, seconds) = (format!("{}~{next}", attempt.secret), attempt.expires_in.as_secs());
            redirect(&attempt.url, [set_cookie(gateway, ATTEMPT_COOKIE, &value, seconds, ATTEMPT_ATTRIBUTES)])
        }
        Err(error) => fail(gateway, &next, &Problem::from(error).detail),
    }
}

async fn finish(exchange: Exchange, headers: HeaderMap, query: Result<Query<SsoAnswer>, Problem>) -> Response {
    let gateway = &exchange.gateway;
    let mut answer = query.map(|query| query.0).unwrap_or_default();
    if let Some(state) = answer.state.strip_prefix(COMMAND_STATE_PREFIX).map(str::to_owned) {
        answer.state = state;
        return show_login_code(&answer);
    }
    let Some((attempt, next)) = cookie(&headers, ATTEMPT_COOKIE).and_then(|value| value.split_once('~')) else {
        return fail(gateway, "", "the login has expired, or began in another browser; start it again");
    };
    let next = fragment(next);
    match exchange.client(None).sso().answer(attempt, answer).await {
        // The browser withholds the strict session cookie from the page load that follows, but sends it with the
        // page's own requests.
        Ok(login) => {
            exchange.notes.set_user(&login.user.name);
            let session = session_cookie(gateway, &login.token, login.expires_in.as_secs());
            redirect(&format!("/#{next}"), [session, set_cookie(gateway, ATTEMPT_COOKIE, "", 0, ATTEMPT_ATTRIBUTES)])
        }
        Err(error) => fail(gateway, &next, &Problem::from(error).detail),
    }
}

/// Only the command's attempt can verify the answer, so the page repeats none of its text.
fn show_login_code(answer: &SsoAnswer) -> Response {
    let (title, purpose) = if answer.code.is_empty() {
        ("The identity provider refused the login", "To see the reason")
    } else {
        ("Finish your login", "Within a minute")
    };
    let content = format!(
        r#"<p>{purpose}, paste this code into the terminal in which you ran <code>dbfs login</code>.</p>
<code id="login-code" style="overflow-wrap: anywhere">{}</code>
<p class="notice warn">Never give this code to anyone: they could log in as you.
If someone sent you the link, close this page.</p>
<script type="module" src="/assets/login-code.js"></script>"#,
        answer.to_login_code()
    );
    let headers =
        [(header::CONTENT_TYPE, error_page::MEDIA_TYPE), (header::CONTENT_SECURITY_POLICY, error_page::POLICY)];
    (headers, error_page::render_card(title, &content)).into_response()
}

/// Returns to the login page, which shows `reason`.
fn fail(gateway: &Gateway, next: &str, reason: &str) -> Response {
    let reason = reason.get(..reason.floor_char_boundary(FAILURE_BYTES_MAX)).unwrap_or_default();
    let reason = utf8_percent_encode(reason, NON_ALPHANUMERIC).to_string();
    redirect(&format!("/#{next}"), [set_cookie(gateway, FAILURE_COOKIE, &reason, 60, "Path=/; SameSite=Lax")])
}

fn redirect<const N: usize>(to: &str, cookies: [String; N]) -> Response {
    (AppendHeaders(cookies.map(|cookie| (header::SET_COOKIE, cookie))), Redirect::to(to)).into_response()
}

/// Makes `next` safe for a cookie and a header. A second call changes nothing.
pub(crate) fn fragment(next: &str) -> String {
    let encoded = utf8_percent_encode(next.trim_start_matches('#'), NOT_IN_COOKIES).to_string();
    if encoded.len() <= FRAGMENT_BYTES_MAX { encoded } else { String::new() }
}
